import { Cable, Globe, type LucideIcon, Network as NetworkIcon, Plus, Server, ShieldCheck, Unplug } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import type { Network } from '@incus/api/networks/network.js';
import { appendQuery, path } from '@incus/client/calls.js';
import { useNetworkTypes } from '../../api/drivers.js';
import { instanceKey, useInstanceSummaries } from '../../api/instance-summaries.js';
import { useMay, useSession } from '../../api/session.js';
import { countOf } from '../../text/format.js';
import { searched } from '../../text/search.js';
import { Button, ButtonLink } from '../../ui/button.js';
import { SearchField } from '../../ui/fields.js';
import { EntityLink, Link } from '../../ui/link.js';
import { Loading, Problem } from '../../ui/notice.js';
import { Card } from '../../ui/page.js';
import { Badge, Status } from '../../ui/values.js';
import { instancePage } from '../instances/power.js';
import { usersOf } from '../objects/users.js';
import { type Attached, attachedOf, byMember } from './attached.js';
import { useLeases } from './leases.js';
import { aclsOf, isRouted, subnetsOf } from './network.js';

/** A member shows this many instances until the user asks for more. */
const SHOWN_AT_FIRST = 6;

/** The way out, the network, and its instances by member. */
export function NetworkMap({ network }: { readonly network: Network }): ReactNode {
  const { project, server } = useSession();
  const [query, setQuery] = useState('');
  const users = usersOf(network.used_by);
  const hasOtherProjects = users.some((user) => user.kind === 'instance' && user.project !== project);
  const [summaries, leases] = [useInstanceSummaries(hasOtherProjects ? undefined : project), useLeases(network)];
  const attached = attachedOf(users, summaries.data ?? [], leases.data ?? [], project);
  const found = searched(attached, query, (one) => [one.name, one.project, one.location, ...one.addresses].join(' '));
  const networks = users.filter(({ kind }) => kind === 'network');
  const search = (attached.length > SHOWN_AT_FIRST || query !== '') && (
    <SearchField label="Search name or address" value={query} onChange={setQuery} />
  );
  return (
    <Card title="What is attached" actions={search}>
      <Problem error={summaries.error ?? leases.error} />
      <div className="map-frame">
        <div className="map">
          <Outside network={network} />
          <Centre network={network} />
          <ul className="map-branches">
            {byMember(found).map(([member, instances]) => (
              <li key={member}>
                <Member name={server.environment.server_clustered ? member : undefined} instances={instances} />
              </li>
            ))}
            {networks.length > 0 && (
              <li>
                <Node icon={NetworkIcon} title={countOf(networks.length, 'network')}>
                  <span className="chips">
                    {networks.map(({ url }) => (
                      <EntityLink key={url} url={url} />
                    ))}
                  </span>
                </Node>
              </li>
            )}
            {found.length === 0 && (networks.length === 0 || query !== '') && (
              <li>{summaries.isPending ? <Loading /> : <Nothing isSearch={query !== ''} />}</li>
            )}
          </ul>
        </div>
      </div>
    </Card>
  );
}

interface NodeProps {
  readonly icon: LucideIcon;
  readonly title: ReactNode;
  readonly note?: string;
  readonly look?: 'centre' | 'absent';
  readonly children?: ReactNode;
}

function Node({ icon: Icon, title, note, look, children }: NodeProps): ReactNode {
  return (
    <div className={`map-node ${look ?? ''}`}>
      <div className="map-title">
        <Icon aria-hidden />
        <strong>{title}</strong>
        {note && <span className="hint">{note}</span>}
      </div>
      {children}
    </div>
  );
}

function Outside({ network }: { readonly network: Network }): ReactNode {
  const { managed, config, name } = network;
  const type = useNetworkTypes()(network);
  const { projects, server } = useSession();
  const subnets = subnetsOf(network);
  const withNat = subnets.filter(({ hasNat }) => hasNat);
  const routing = withNat.length === 0 ? 'routed' : withNat.length === subnets.length ? 'NAT' : `${withNat[0]?.family} NAT`;
  const joined = (node: ReactNode, label?: string): ReactNode => (
    <>
      {node}
      <div className="map-link">{label && <Badge tone="info">{label}</Badge>}</div>
    </>
  );
  if (!managed) return null;
  if (!isRouted(type))
    return joined(
      <Node icon={Cable} title="Host interface">
        <p className="hint">{config['parent'] ?? <Link to={path`/networks/${name}/configuration`}>Set on each member</Link>}</p>
      </Node>,
      config['vlan'] ? `VLAN ${config['vlan']}` : undefined,
    );
  const uplink = config['network'] ?? 'none';
  if (type?.routed_by === 'uplink' && uplink !== 'none')
    return joined(
      <Node
        icon={Globe}
        title={
          projects.includes('default') ? <Link to={appendQuery(path`/networks/${uplink}`, { project: 'default' })}>{uplink}</Link> : uplink
        }
      >
        <p className="hint">Uplink {config['volatile.network.ipv4.address']}</p>
      </Node>,
      routing,
    );
  if (type?.routed_by === 'uplink' || subnets.length === 0) return null;
  return joined(
    <Node icon={Globe} title="Outside">
      <p className="hint">{server.environment.server_clustered ? "Through each instance's member" : 'Through the host'}</p>
    </Node>,
    routing,
  );
}

function Centre({ network }: { readonly network: Network }): ReactNode {
  const subnets = subnetsOf(network);
  const ports = network.config['bridge.external_interfaces'];
  const [type, isClustered] = [useNetworkTypes()(network), useSession().server.environment.server_clustered];
  const extent = isClustered && isRouted(type) && (type?.spans_members ? 'One network across all members' : 'One bridge on each member');
  return (
    <Node icon={NetworkIcon} title={network.name} look="centre">
      {subnets.map(({ address }) => (
        <p key={address} className="map-address">
          {address}
        </p>
      ))}
      {subnets.length === 0 && Object.keys(network.config ?? {}).length > 0 && <p className="hint">Gives no addresses</p>}
      {extent && <p className="hint">{extent}</p>}
      {ports && <p className="hint">Bridged with {ports}</p>}
      {aclsOf(network).map((acl) => (
        <Link key={acl} className="map-acl" to={path`/network-acls/${acl}`}>
          <ShieldCheck aria-hidden />
          ACL {acl}
        </Link>
      ))}
    </Node>
  );
}

/** @param name Undefined on a single server. */
function Member({ name, instances }: { readonly name: string | undefined; readonly instances: readonly Attached[] }): ReactNode {
  const { project } = useSession();
  const [limit, setLimit] = useState(SHOWN_AT_FIRST);
  return (
    <Node
      icon={Server}
      title={name === undefined ? 'This server' : <Link to={path`/cluster/${name}`}>{name}</Link>}
      note={countOf(instances.length, 'instance')}
    >
      <ul className="map-instances">
        {instances.slice(0, limit).map((instance) => (
          <li key={instanceKey(instance)}>
            <div className="map-instance">
              <Link to={instancePage(instance)}>{instance.name}</Link>
              <Status status={instance.status} />
            </div>
            {instance.project !== project && <p className="hint">Project {instance.project}</p>}
            {instance.addresses.map((address) => (
              <p key={address} className="map-address">
                {address}
              </p>
            ))}
          </li>
        ))}
      </ul>
      {instances.length > limit && (
        <Button isSmall tone="quiet" onClick={() => setLimit(limit * 10)}>
          Show {Math.min(instances.length, limit * 10) - limit} more
        </Button>
      )}
    </Node>
  );
}

function Nothing({ isSearch }: { readonly isSearch: boolean }): ReactNode {
  const canCreate = useMay()('project', 'can_create_instances');
  if (isSearch) return <Node icon={Unplug} title="No instance matches" look="absent" />;
  return (
    <Node icon={Unplug} title="No instances" look="absent">
      <p className="hint">Choose this network for a new instance, or add a NIC to one that you have.</p>
      {canCreate && (
        <ButtonLink to="/create-instance" isSmall icon={Plus}>
          Create instance
        </ButtonLink>
      )}
    </Node>
  );
}
