import { notFound } from '@incus/base/fault.js';
import { dependentDisks } from '@incus/api/devices/devices.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { volumeNameOf } from '@incus/db/repositories/admission/disk-volumes.js';
import { ownerOfDependent, withoutDependentKey } from '@incus/db/repositories/storage/dependent-volumes.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import { findStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { DescribedBackup } from '@incus/drivers/image/backup/backup-unpack.js';

/**
 * A dependent volume has backups of its own, and is restored before its instance. While a different instance has the original, the
 * restored one gets the volume `INSTANCE-DEVICE`. A restored volume keeps its time of creation: one with a different time is
 * unrelated, and is attached as an ordinary volume, so that it is not deleted with the instance.
 * @throws Fault `not-found` that names the volume to restore
 */
export function withRestoredDependents(
  view: View,
  backup: DescribedBackup,
  target: { readonly project: string; readonly name: string; readonly nodeId: number },
): DescribedBackup {
  const { container, dependents = [] } = backup.config;
  const project = effectiveProject(view, target.project, 'storage.volumes');
  const follow = ([device, disk]: [string, ConfigMap]): [string, ConfigMap] => {
    const [pool, original] = [disk['pool'] ?? '', volumeNameOf(disk)];
    const find = (name: string) => findStorageVolume(view, { pool, project, type: 'custom', name, nodeId: target.nodeId });
    const existing = find(original);
    const name = existing !== undefined && ownerOfDependent(view, existing) !== undefined ? `${target.name}-${device}` : original;
    const volume = find(name);
    if (volume === undefined)
      throw notFound(
        `Restore dependent volume ${quote(original)} of disk ${quote(device)} first, as ${quote(name)} in pool ${quote(pool)}`,
      );
    const described = dependents.find((one) => one.pool.name === pool && one.volume.name === original)?.volume;
    const isRelated = Date.parse(described?.createdAt ?? '') === Date.parse(volume.createdAt);
    return [device, { ...(isRelated ? disk : withoutDependentKey(disk)), source: name + (disk['source'] ?? '').slice(original.length) }];
  };
  const devices = { ...container.devices, ...Object.fromEntries(dependentDisks(container.devices).map(follow)) };
  return { ...backup, config: { ...backup.config, container: { ...container, devices }, dependents: [] } };
}
