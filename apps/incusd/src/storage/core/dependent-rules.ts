/** What a dependent volume may be, and what cannot be done to it without its instance. */
import { invalid } from '@incus/base/fault.js';
import { dependentDisks } from '@incus/api/devices/devices.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { ownerOfDependent } from '@incus/db/repositories/storage/dependent-volumes.js';
import { findInstanceSnapshot } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import { getStoragePool } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { View } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';

type Candidate = Pick<StorageVolumeRecord, 'pool' | 'name' | 'contentType' | 'config'>;

/** @param nodeId The member of its instance. @throws Fault `invalid` */
export function requireFitToDepend(view: View, nodeId: number, { pool, name, contentType, config }: Candidate): void {
  const refuse = (why: string): Error => invalid(`Volume ${quote(name)} cannot be dependent ${why}`);
  if (contentType === 'iso') throw refuse('because it is an ISO');
  if (isSharedPool(getStoragePool(view, nodeId, pool))) throw refuse(`in pool ${quote(pool)}, which cluster members share`);
  const key = Object.keys(config).find((one) =>
    one === 'security.shared' ? isTrue(config[one]) : one.startsWith('snapshots.') && config[one],
  );
  if (key !== undefined) throw refuse(`and have ${key}`);
}

/** @param what Such as `Direct snapshots are`. @throws Fault `invalid` for a dependent volume */
export function refuseDependent(view: View, volume: StorageVolumeRecord, what: string): void {
  if (ownerOfDependent(view, volume) !== undefined) throw notAllowed(what, volume);
}

/** Other snapshots, such as those that a failover has left, are the volume's own. @throws Fault `invalid` */
export function refuseInstanceSnapshot(view: View, volume: StorageVolumeRecord, snapshot: string, what: string): void {
  const id = ownerOfDependent(view, volume)?.id;
  if (id !== undefined && findInstanceSnapshot(view, id, snapshot) !== undefined) throw notAllowed(what, volume);
}

const notAllowed = (what: string, { name }: StorageVolumeRecord): Error =>
  invalid(`${what} not allowed for dependent volumes: ${quote(name)} follows its instance`);

/** For the paths that would lose a dependent volume. @param action Follows "cannot". @throws Fault `invalid` that names the volumes */
export function refuseDependentDisks(devices: DevicesMap, action: string, advice: string): void {
  const names = dependentDisks(devices).map(([name, { source = '' }]) => `${quote(source)} of disk ${quote(name)}`);
  if (names.length > 0) throw invalid(`An instance with dependent volumes (${names.join(', ')}) cannot ${action}. ${advice}`);
}
