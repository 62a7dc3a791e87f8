import { type ReactNode, useState } from 'react';
import type { NetworkAcl } from '@incus/api/networks/network-acl.js';
import type { Network } from '@incus/api/networks/network.js';
import { path } from '@incus/client/calls.js';
import { useNetworkTypes } from '../../api/drivers.js';
import { useApi } from '../../api/queries.js';
import { update } from '../../api/requests.js';
import { useProjectUrl, useSession } from '../../api/session.js';
import { incus, projectFlag, withoutEmpty } from '../../text/commands.js';
import { FormDialog } from '../../ui/dialog.js';
import { Checkbox } from '../../ui/fields.js';
import { Link } from '../../ui/link.js';
import { Loaded, Notice } from '../../ui/notice.js';
import { countsOf, usersOf } from '../objects/users.js';
import { aclsOf, isRouted } from './network.js';

/** Chooses the networks whose `security.acls` name an ACL. */
export function ApplyAcl({ acl }: { readonly acl: NetworkAcl }): ReactNode {
  const { project } = useSession();
  const inProject = useProjectUrl();
  const query = useApi<Network[]>(inProject('/1.0/networks', { recursion: 1 }));
  const [wanted, setWanted] = useState<ReadonlyMap<string, boolean>>(new Map());
  const typeOf = useNetworkTypes();
  const networks = (query.data ?? []).filter((network) => isRouted(typeOf(network)));
  const has = (network: Network): boolean => aclsOf(network).includes(acl.name);
  const wants = (network: Network): boolean => wanted.get(network.name) ?? has(network);
  const changed = networks.filter((network) => wants(network) !== has(network));
  const listOf = (network: Network): string =>
    [...aclsOf(network).filter((name) => name !== acl.name), ...(wants(network) ? [acl.name] : [])].join(',');
  const save = async (): Promise<void> => {
    for (const { name } of changed)
      await update<Network>(inProject(path`/1.0/networks/${name}`), (current) => ({
        description: current.description,
        config: withoutEmpty({ ...current.config, 'security.acls': listOf(current) }),
      }));
  };
  const closed = (['ingress', 'egress'] as const).filter(
    (way) => !acl[way].some(({ action, state }) => action.startsWith('allow') && state !== 'disabled'),
  );
  return (
    <FormDialog
      title={`Apply ${acl.name} to networks`}
      submitLabel="Save"
      isIncomplete={changed.length === 0}
      command={changed.map((network) => incus('network', 'set', network.name, `security.acls=${listOf(network)}`, projectFlag(project)))}
      onSubmit={save}
    >
      <Loaded query={query}>
        {() =>
          networks.length === 0 ? (
            <Notice>
              ACLs work on bridges, mesh and OVN networks. <Link to="/networks">Create one</Link> first.
            </Notice>
          ) : (
            networks.map((network) => (
              <Checkbox
                key={network.name}
                label={network.name}
                hint={countsOf(usersOf(network.used_by)).join(', ')}
                value={wants(network)}
                onChange={(isOn) => setWanted(new Map([...wanted, [network.name, isOn]]))}
              />
            ))
          )
        }
      </Loaded>
      {changed.some(wants) && (
        <Notice tone="warning">
          Traffic that no rule allows is rejected at once, unless the network sets a different default.
          {closed.length > 0 && ` This ACL allows no ${closed.join(' and no ')}.`}
        </Notice>
      )}
    </FormDialog>
  );
}
