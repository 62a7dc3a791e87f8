/** A shared pool has no dependent volumes. A fork gets ordinary ones there, with a mark that deletes them with it (decision 114). */
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { DiskVolumes, volumeDisks } from '../admission/disk-volumes.js';
import type { InstanceRecord } from '../instances/instances.repository.js';
import { ownerOfDependent } from './dependent-volumes.js';
import type { StorageVolumeRecord } from './storage-volumes.repository.js';
import { customVolumeUsers } from './volume-users.js';
import type { View } from '../../store/store.js';

export const FORK_OWNER_KEY = 'user.fork.owner';

/** It names the volume too, so it does not apply to a copy of the volume. */
export const forkMark = (uuid: string, { pool, name }: Pick<StorageVolumeRecord, 'pool' | 'name'>): ConfigMap => ({
  [FORK_OWNER_KEY]: `${uuid}/${pool}/${name}`,
});

/** Whether some UUID would make an instance its owner. */
export const hasForkMark = ({ config, pool, name }: StorageVolumeRecord): boolean =>
  config[FORK_OWNER_KEY]?.endsWith(`/${pool}/${name}`) === true;

/** The attached volumes that have the instance's mark, and no other user. */
export function forkCopiesOf(view: View, instance: InstanceRecord): StorageVolumeRecord[] {
  const volumes = new DiskVolumes(view);
  return volumeDisks(instance.devices)
    .flatMap(([, disk]) => volumes.of(instance, disk) ?? [])
    .filter((volume) => volume.config[FORK_OWNER_KEY] === forkMark(instance.config['volatile.uuid'] ?? '', volume)[FORK_OWNER_KEY])
    .filter((volume, at, all) => all.findIndex(({ id }) => id === volume.id) === at)
    .filter((volume) => customVolumeUsers(view, volume).length === 1 && ownerOfDependent(view, volume) === undefined);
}
