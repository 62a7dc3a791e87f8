import { type ReactNode, useState } from 'react';
import { MEMBER_POOL_KEYS } from '@incus/api/storage/storage-pool.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { path } from '@incus/client/calls.js';
import { useNavigate } from '../../api/location.js';
import { request } from '../../api/requests.js';
import { useSession } from '../../api/session.js';
import { ConfigForm } from '../../editor/config-form.js';
import { flag, incus } from '../../text/commands.js';
import { FormDialog } from '../../ui/dialog.js';
import { Select, TextField } from '../../ui/fields.js';
import { Notice } from '../../ui/notice.js';
import { sizeOf } from '../../text/quantities.js';
import { MemberFields, useServers } from '../objects/member-fields.js';
import { creationOf, type MemberValues } from '../objects/member-values.js';

/** The best choice first. */
const DRIVERS: Readonly<Record<string, { readonly about: string; readonly source: string }>> = {
  zfs: { about: 'Instant snapshots and copies, and size limits.', source: 'A disk such as /dev/sdb, or an empty ZFS pool or dataset.' },
  btrfs: { about: 'Instant snapshots and copies, and size limits.', source: 'A disk such as /dev/sdb, or a directory on btrfs.' },
  lvm: { about: 'A logical volume with its own file system for each volume.', source: 'A disk such as /dev/sdb, or a volume group.' },
  dir: { about: 'Plain directories. Snapshots are full copies, and sizes are not enforced.', source: 'An empty directory.' },
};

const rankOf = (driver: string): number => [...Object.keys(DRIVERS), driver].indexOf(driver);

const tidied = ({ source, size }: ConfigMap): ConfigMap => ({
  ...(source !== undefined && { source: source.trim() }),
  ...(size !== undefined && { size: sizeOf(size) }),
});

export function CreatePool(): ReactNode {
  const { environment } = useSession().server;
  const navigate = useNavigate();
  const members = useServers().map(({ server_name }) => server_name);
  const drivers = environment.storage_supported_drivers.map(({ Name }) => Name).toSorted((a, b) => rankOf(a) - rankOf(b));
  const [typed, setName] = useState('');
  const [description, setDescription] = useState('');
  const [driver, setDriver] = useState(drivers[0] ?? 'dir');
  const [place, setPlace] = useState<MemberValues>({ all: {} });
  const [more, setMore] = useState<ConfigMap>({});
  const name = typed.trim();
  const each = place.each && Object.fromEntries(Object.entries(place.each).map(([member, values]) => [member, tidied(values)]));
  const { body, words } = creationOf({ all: { ...more, ...tidied(place.all) }, each }, members, MEMBER_POOL_KEYS);
  const hasLoopFile = driver !== 'dir';
  return (
    <FormDialog
      title="Create a storage pool"
      submitLabel="Create"
      isIncomplete={environment.server_clustered && members.length === 0}
      command={incus('storage', 'create', name || 'NAME', driver, words, flag('description', description))}
      onSubmit={async () => {
        await request('POST', '/1.0/storage-pools', { name, driver, description, ...body });
        navigate(path`/storage/${name}`);
      }}
    >
      <TextField label="Name" value={typed} onChange={setName} required autoFocus />
      <TextField label="Description" value={description} onChange={setDescription} />
      <Select
        label="Driver"
        hint={DRIVERS[driver]?.about}
        options={drivers}
        value={driver}
        onChange={(chosen) => {
          setDriver(chosen);
          setPlace({ all: {} });
          setMore({});
        }}
      />
      <MemberFields
        fields={[
          { key: 'source', label: 'Source', placeholder: hasLoopFile ? 'A new loop file' : 'A new directory' },
          ...(hasLoopFile ? [{ key: 'size', label: 'Size in GiB', placeholder: 'Automatic' }] : []),
        ]}
        hint={`${DRIVERS[driver]?.source ?? ''}${hasLoopFile ? ' The size is only for a loop file.' : ''}`}
        value={place}
        onChange={setPlace}
      />
      <details>
        <summary className="muted">More options</summary>
        <ConfigForm
          key={driver}
          source={{ entity: `storage_${driver}`, isShown: (key) => !/^(source$|size$|volatile\.)/.test(key) }}
          value={more}
          onChange={setMore}
          featured={['source.wipe', 'dir.shared', 'zfs.pool_name', 'lvm.vg_name']}
        />
      </details>
      {isTrue(more['source.wipe']) && <Notice tone="warning">With source.wipe you lose all data that is on the source now.</Notice>}
    </FormDialog>
  );
}
