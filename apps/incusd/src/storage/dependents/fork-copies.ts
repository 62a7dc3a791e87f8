/** A shared pool has no dependent volumes. A fork gets ordinary ones there, with a mark that deletes them with it (decision 114). */
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { DiskVolumes, volumeDisks } from '@incus/db/repositories/admission/disk-volumes.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { ownerOfDependent } from '@incus/db/repositories/storage/dependent-volumes.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import { customVolumeUsers } from '@incus/db/repositories/storage/volume-users.js';
import type { View } from '@incus/db/store/store.js';

export const FORK_OWNER_KEY = 'user.fork.owner';

/** It names the volume too, so it does not apply to a copy of the volume. */
export const forkMark = (uuid: string, { pool, name }: Pick<StorageVolumeRecord, 'pool' | 'name'>): ConfigMap => ({
  [FORK_OWNER_KEY]: `${uuid}/${pool}/${name}`,
});

/** The attached volumes that have the instance's mark, and no other user. */
export function forkCopiesOf(view: View, instance: InstanceRecord): StorageVolumeRecord[] {
  const volumes = new DiskVolumes(view);
  return volumeDisks(instance.devices)
    .flatMap(([, disk]) => volumes.of(instance, disk) ?? [])
    .filter((volume) => volume.config[FORK_OWNER_KEY] === forkMark(instance.config['volatile.uuid'] ?? '', volume)[FORK_OWNER_KEY])
    .filter((volume, at, all) => all.findIndex(({ id }) => id === volume.id) === at)
    .filter((volume) => customVolumeUsers(view, volume).length === 1 && ownerOfDependent(view, volume) === undefined);
}
