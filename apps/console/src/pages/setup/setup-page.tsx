import { CircleCheck, Plus } from 'lucide-react';
import { type FormEvent, type ReactNode, useState } from 'react';
import type { Network } from '@incus/api/networks/network.js';
import type { Profile } from '@incus/api/projects/profile.js';
import type { StoragePool } from '@incus/api/storage/storage-pool.js';
import { useApi } from '../../api/queries.js';
import { useAction } from '../../api/requests.js';
import { useMay, useSession } from '../../api/session.js';
import { withoutEmpty } from '../../text/commands.js';
import { messageOf } from '../../text/format.js';
import { Button, ButtonLink } from '../../ui/button.js';
import { EqualCommand } from '../../ui/command.js';
import { Checkbox, Select, TextField } from '../../ui/fields.js';
import { Empty, Loaded, Notice, Problem } from '../../ui/notice.js';
import { Card, Page } from '../../ui/page.js';
import {
  addNic,
  addRootDisk,
  createNetwork,
  createPool,
  DEFAULT_PROFILE,
  NETWORK_TYPES,
  type NetworkType,
  nicOf,
  rootPoolOf,
  type Step,
} from './steps.js';

/** The best first, as `incus admin init` chooses. */
const DRIVERS: Readonly<Record<string, string>> = {
  zfs: 'Instant snapshots and copies, with quotas and compression.',
  btrfs: 'Instant snapshots and copies.',
  dir: 'Plain directories. It works everywhere, but a snapshot is a full copy.',
  lvm: 'A logical volume for each instance, with thin snapshots.',
};

interface Present {
  readonly pools: readonly StoragePool[];
  readonly networks: readonly Network[];
  readonly profile: Profile;
}

export function SetupPage(): ReactNode {
  const pools = useApi<StoragePool[]>('/1.0/storage-pools?recursion=1');
  const networks = useApi<Network[]>('/1.0/networks?recursion=1&project=default');
  const profile = useApi<Profile>(DEFAULT_PROFILE);
  const isAdministrator = useMay()('server', 'can_edit');
  return (
    <Page
      title="Set up the server"
      description="Storage and a network for new instances. What exists already stays as it is."
      manual="start/first-server"
    >
      {isAdministrator ? (
        <Loaded query={pools}>
          {(loadedPools) => (
            <Loaded query={networks}>
              {(loadedNetworks) => (
                <Loaded query={profile}>{(loaded) => <Guide pools={loadedPools} networks={loadedNetworks} profile={loaded} />}</Loaded>
              )}
            </Loaded>
          )}
        </Loaded>
      ) : (
        <Notice>Only an administrator can set up the server.</Notice>
      )}
    </Page>
  );
}

/** A part of the form, and the steps that it asks for. */
type Part = readonly [fields: ReactNode, steps: readonly Step[]];

function useStorage({ pools, profile }: Present): Part {
  const { storage_supported_drivers: supported, server_clustered: isClustered } = useSession().server.environment;
  const drivers = Object.keys(DRIVERS).filter((name) => supported.some(({ Name }) => Name === name));
  const [driver, setDriver] = useState(drivers[0] ?? 'dir');
  const [name, setName] = useState('default');
  const [source, setSource] = useState('');
  const [size, setSize] = useState('');
  const [chosen, choose] = useState('');
  const inUse = rootPoolOf(profile);
  if (inUse !== undefined) return [<Notice tone="good">Instances are stored in the pool {inUse}.</Notice>, []];
  const usable = pools.filter(({ status }) => status === 'Created').map((pool) => pool.name);
  if (usable[0] !== undefined) {
    const pool = usable.includes(chosen) ? chosen : usable[0];
    return [<Select label="Existing pool" options={usable} value={pool} onChange={choose} />, [addRootDisk(pool)]];
  }
  // In a cluster these keys differ from member to member, which the storage page can ask for.
  const hasDevice = driver !== 'dir' && !isClustered;
  const config = hasDevice ? withoutEmpty({ source: source.trim(), size: source.trim() === '' && size !== '' ? `${size}GiB` : '' }) : {};
  const fields = (
    <>
      <div className="field-row">
        <TextField label="Name of the pool" value={name} onChange={setName} required />
        <Select label="Driver" options={drivers} value={driver} onChange={setDriver} hint={DRIVERS[driver]} />
      </div>
      {hasDevice && (
        <div className="field-row">
          <TextField
            label="Empty disk or partition"
            placeholder="None: use a loop file"
            hint="Such as /dev/sdb. It is formatted."
            value={source}
            onChange={setSource}
          />
          <TextField
            label="Size of the loop file in GiB"
            placeholder="Automatic"
            inputMode="numeric"
            pattern="[1-9][0-9]*"
            disabled={source.trim() !== ''}
            value={size}
            onChange={setSize}
          />
        </div>
      )}
    </>
  );
  return [fields, [createPool(name.trim(), driver, config), addRootDisk(name.trim())]];
}

function freeName(networks: readonly Network[], prefix: string): string {
  for (let index = 0; ; index++) if (!networks.some(({ name }) => name === `${prefix}${index}`)) return `${prefix}${index}`;
}

function useNetwork({ networks, profile }: Present): Part {
  const [isWanted, setWanted] = useState(true);
  const [type, setType] = useState<NetworkType>(useSession().server.environment.server_clustered ? 'mesh' : 'bridge');
  const [typed, setName] = useState<string>();
  const [chosen, choose] = useState('');
  const nic = nicOf(profile);
  if (nic !== undefined)
    return [<Notice tone="good">Instances are connected to {nic['network'] ?? nic['parent'] ?? 'a network'}.</Notice>, []];
  const usable = networks.filter(({ managed, status }) => managed && status === 'Created').map((network) => network.name);
  const existing = usable.includes(chosen) ? chosen : usable[0];
  const { noun, prefix, about } = NETWORK_TYPES[type];
  const name = typed ?? freeName(networks, prefix);
  const types = Object.entries(NETWORK_TYPES).map(([value, { label }]) => ({ value, label }));
  const fields = (
    <>
      <Checkbox
        label="Connect new instances to a network"
        hint={existing === undefined && 'A private network gives them addresses and names, and reaches the outside by NAT.'}
        value={isWanted}
        onChange={setWanted}
      />
      {isWanted && existing === undefined && (
        <div className="field-row">
          <TextField label={`Name of the ${noun}`} value={name} onChange={setName} required />
          <Select
            label="Type"
            options={types}
            value={type}
            onChange={(value) => setType(value === 'mesh' ? 'mesh' : 'bridge')}
            hint={about}
          />
        </div>
      )}
      {isWanted && existing !== undefined && <Select label="Existing network" options={usable} value={existing} onChange={choose} />}
    </>
  );
  return [fields, !isWanted ? [] : existing === undefined ? [createNetwork(name.trim(), type), addNic(name.trim())] : [addNic(existing)]];
}

function Guide(present: Present): ReactNode {
  const [storageFields, storageSteps] = useStorage(present);
  const [networkFields, networkSteps] = useNetwork(present);
  const [progress, setProgress] = useState('');
  // The root disk comes last: the overview leads here until it exists.
  const steps = [...storageSteps.slice(0, -1), ...networkSteps, ...storageSteps.slice(-1)];
  const action = useAction(async (planned: readonly Step[]) => {
    for (const { title, run } of planned) {
      setProgress(title);
      await run().catch((error: unknown) => {
        throw new Error(`${title} failed: ${messageOf(error)}`, { cause: error });
      });
    }
  });
  const submit = (event: FormEvent): void => {
    event.preventDefault();
    if (!action.isBusy) action.run(steps);
  };
  if (steps.length === 0 && !action.isBusy) return <Ready profile={present.profile} />;
  return (
    <form className="stack setup" onSubmit={submit}>
      <Card title="Storage">{storageFields}</Card>
      <Card title="Network">{networkFields}</Card>
      <EqualCommand command={steps.map(({ command }) => command)} />
      <Problem error={action.error} />
      <div className="row">
        <Button type="submit" tone="primary" isBusy={action.isBusy}>
          {action.error ? 'Continue' : 'Set up'}
        </Button>
        <span className="muted" role="status">
          {action.isBusy && progress}
        </span>
      </div>
    </form>
  );
}

function Ready({ profile }: { readonly profile: Profile }): ReactNode {
  const nic = nicOf(profile);
  const network = nic === undefined ? 'have no network' : `are connected to ${nic['network'] ?? nic['parent'] ?? 'a network'}`;
  return (
    <Card>
      <Empty
        icon={CircleCheck}
        title="The server is ready"
        action={
          <ButtonLink to="/create-instance" tone="primary" icon={Plus}>
            Create instance
          </ButtonLink>
        }
      >
        New instances are stored in the pool {rootPoolOf(profile)} and {network}.
      </Empty>
    </Card>
  );
}
