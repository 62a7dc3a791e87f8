import { Lock, LockOpen, RefreshCw } from 'lucide-react';
import type { ReactNode } from 'react';
import type { ClusterMember } from '@incus/api/cluster/cluster.js';
import type { MeshEnd, MeshReach } from '@incus/api/networks/mesh-state.js';
import type { Network } from '@incus/api/networks/network.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { path } from '@incus/client/calls.js';
import { setKeys } from '../../api/config-changes.js';
import { useApi } from '../../api/queries.js';
import { useMay, useProjectUrl, useSession } from '../../api/session.js';
import { incus, projectFlag } from '../../text/commands.js';
import { isSilent } from '../../text/members.js';
import { Button } from '../../ui/button.js';
import { FormDialog, openDialog } from '../../ui/dialog.js';
import { Link } from '../../ui/link.js';
import { Notice, Problem } from '../../ui/notice.js';
import { Card } from '../../ui/page.js';
import { Table } from '../../ui/table.js';
import { None, Status } from '../../ui/values.js';
import { useServers } from '../objects/member-fields.js';
import { ENCRYPTED_KEY } from './network.js';

const TROUBLES: Readonly<Record<Exclude<MeshReach, 'full'>, string>> = {
  none: 'No answer from',
  underlay: 'Tunnel blocked to',
  small: 'Large packets lost to',
};

/** The tunnels of a network: their encryption, and whether the members reach each other. */
export function MeshTab({ network, canEdit }: { readonly network: Network; readonly canEdit: boolean }): ReactNode {
  const isEncrypted = isTrue(network.config[ENCRYPTED_KEY]);
  const toggle = canEdit && (
    <Button icon={isEncrypted ? LockOpen : Lock} onClick={() => openDialog(<Encryption network={network} isOn={!isEncrypted} />)}>
      {isEncrypted ? 'Turn encryption off' : 'Encrypt'}
    </Button>
  );
  return (
    <>
      <Notice tone={isEncrypted ? 'good' : 'info'} action={toggle}>
        {isEncrypted ? (
          <strong>WireGuard encrypts the traffic between members.</strong>
        ) : (
          <>
            <strong>The traffic between members is not encrypted.</strong> Other hosts on their LAN can read it.
          </>
        )}
      </Notice>
      {useSession().server.environment.server_clustered ? (
        <Members network={network} />
      ) : (
        <p className="muted">A single server needs no tunnels. Members that join later get this network.</p>
      )}
    </>
  );
}

function Members({ network }: { readonly network: Network }): ReactNode {
  const isAdministrator = useMay()('server', 'can_edit');
  // Each answer makes all members send probes.
  const probes = useApi<MeshEnd[]>(isAdministrator ? '/1.0/x-health/meshes' : undefined, { refresh: 'actions' });
  const endOf = ({ server_name }: ClusterMember): MeshEnd | undefined =>
    probes.data?.find((end) => end.member === server_name && end.network === network.name && end.project === network.project);
  const again = isAdministrator && (
    <Button isSmall icon={RefreshCw} isBusy={probes.isFetching} onClick={() => void probes.refetch()}>
      Probe again
    </Button>
  );
  const members = useServers();
  const hasTrouble = members.some((member) => Object.values(endOf(member)?.reaches ?? {}).some((reach) => reach !== 'full'));
  return (
    <>
      <Problem error={probes.error} />
      {hasTrouble && (
        <Notice tone="warning">
          Some members do not reach each other. The <Link to="/">overview</Link> names the cause and the remedy.
        </Notice>
      )}
      <Card title="Members" actions={again} isFlush>
        <Table
          label="Members"
          rows={members}
          rowKey={({ server_name }) => server_name}
          empty={null}
          columns={[
            {
              title: 'Member',
              sortBy: ({ server_name }) => server_name,
              cell: ({ server_name }) => <Link to={path`/cluster/${server_name}`}>{server_name}</Link>,
            },
            { title: 'Network', cell: (member) => <OnMember network={network.name} member={member} /> },
            isAdministrator && { title: 'Tunnel address', isMinor: true, cell: (member) => <Endpoint end={endOf(member)} /> },
            isAdministrator && { title: 'MTU', isMinor: true, cell: (member) => endOf(member)?.mtu ?? <None /> },
            isAdministrator && { title: 'Reachability', cell: (member) => <Reach end={endOf(member)} /> },
          ]}
        />
      </Card>
    </>
  );
}

function OnMember({ network, member }: { readonly network: string; readonly member: ClusterMember }): ReactNode {
  const url = useProjectUrl()(path`/1.0/networks/${network}`, { target: member.server_name });
  const { data, error } = useApi<Network>(isSilent(member) ? undefined : url);
  if (isSilent(member)) return <Status status="Member is silent" tone="bad" />;
  return data === undefined || error ? <span className="hint">{error?.message}</span> : <Status status={data.status} />;
}

function Endpoint({ end }: { readonly end: MeshEnd | undefined }): ReactNode {
  if (!end?.endpoint) return <None />;
  return (
    <>
      {end.endpoint} {end.port > 0 && <span className="hint">UDP {end.port}</span>}
    </>
  );
}

function Reach({ end }: { readonly end: MeshEnd | undefined }): ReactNode {
  if (end === undefined) return <None />;
  const having = (wanted: string): string[] => Object.entries(end.reaches).flatMap(([member, reach]) => (reach === wanted ? [member] : []));
  if (Object.keys(end.reaches).length === 0) return <span className="muted">{end.probe_error || 'Not probed'}</span>;
  return Object.entries({ ...TROUBLES, full: 'Reaches' }).map(
    ([reach, text]) =>
      having(reach).length > 0 && (
        <div key={reach} className="mesh-reach">
          <Status status={`${text} ${having(reach).join(', ')}`} tone={reach === 'full' ? 'good' : 'bad'} />
        </div>
      ),
  );
}

function Encryption({ network: { name }, isOn }: { readonly network: Network; readonly isOn: boolean }): ReactNode {
  const { project } = useSession();
  const url = useProjectUrl()(path`/1.0/networks/${name}`);
  return (
    <FormDialog
      title={isOn ? `Encrypt ${name}` : `Turn off the encryption of ${name}`}
      submitLabel={isOn ? 'Encrypt' : 'Turn off'}
      isDanger={!isOn}
      command={incus('network', 'set', name, `${ENCRYPTED_KEY}=${isOn}`, projectFlag(project))}
      onSubmit={() => setKeys(url, { [ENCRYPTED_KEY]: String(isOn) })}
    >
      <p>
        {isOn
          ? 'The members make and exchange their keys themselves. Each needs wireguard-tools, and by default UDP port 51849 to the others.'
          : "Other hosts on the members' LAN can then read and forge the traffic of its instances."}
      </p>
      <p className="muted">Traffic between members pauses for a moment. Running instances keep their MTU until you restart them.</p>
    </FormDialog>
  );
}
