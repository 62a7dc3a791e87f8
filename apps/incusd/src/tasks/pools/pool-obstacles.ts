/** What would fail in the middle of emptying a pool, as far as the database tells. */
import { isOfRun } from '@incus/api/instances/lifetime.js';
import { quote } from '@incus/api/values/go-text.js';
import { shellCommand } from '@incus/base/shell-command.js';
import { listServers } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { divergedReplicasIn } from '@incus/db/repositories/replication/replicas.repository.js';
import { bucketBackups } from '@incus/db/repositories/storage/exports.repository.js';
import type { BucketRecord } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import type { StoragePoolRecord } from '@incus/db/repositories/storage/storage-pools.repository.js';
import { findStorageVolume, membersOfVolume, type StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { View } from '@incus/db/store/store.js';
import { abilitiesOf, isSharedPool } from '@incus/drivers/storage/registry.js';
import { isStartProtected } from '../../instances/core/security-keys.js';
import { fewOf, projectFlag, shown } from '../core/task.js';
import type { MoveGroup, PoolContent } from './pool-content.js';

export interface Pools {
  readonly from: StoragePoolRecord;
  readonly to: StoragePoolRecord;
}

export function driverObstacles(view: View, { from, to }: Pools, { instances, profiles, volumes, buckets }: PoolContent): string[] {
  const abilities = abilitiesOf(to);
  const refused = [
    ...(abilities.instances || instances.length + profiles.length === 0 ? [] : ['instances']),
    ...(abilities.volumes || volumes.length === 0 ? [] : ['volumes']),
    ...(abilities.instances || volumes.every(({ contentType }) => contentType === 'filesystem') ? [] : ['block volumes']),
  ];
  const movesBuckets = [from, to].every((pool) => abilitiesOf(pool).buckets === 'daemon');
  return [
    ...refused.map((kind) => `Pool ${quote(to.name)} holds no ${kind}. Choose a different pool, or move them first`),
    ...(movesBuckets || buckets.length === 0
      ? []
      : [`Buckets move only between local pools. Export, import and delete these first: ${fewOf(buckets.map(shown))}`]),
    ...(divergedReplicasIn(view, from.name).length === 0
      ? []
      : ['The pool has data from a failover that is not saved yet. Wait until "incus replication list" no longer shows it as DIVERGED']),
  ];
}

/** @param isOfDaemon A daemon uses it, so it cannot be renamed. */
export function volumeObstacles(view: View, { from, to }: Pools, volume: StorageVolumeRecord, isOfDaemon: boolean): string[] {
  const key = { ...volume, nodeId: volume.nodeId ?? 0 };
  const there = { ...key, pool: to.name };
  const isTaken = isSharedPool(to)
    ? membersOfVolume(view, there).length > 0 || membersOfVolume(view, key).length > 1
    : findStorageVolume(view, there) !== undefined;
  const flags = [...(listServers(view).length > 1 && volume.location ? ['--target', volume.location] : []), ...projectFlag(volume.project)];
  const rename = shellCommand('incus', 'storage', 'volume', 'rename', (isOfDaemon ? to : from).name, volume.name, 'NAME', ...flags);
  return isTaken ? [`Pool ${quote(to.name)} would have two volumes ${shown(volume)}. Rename one: ${rename}`] : [];
}

export const bucketObstacles = (view: View, bucket: BucketRecord): string[] =>
  bucketBackups.list(view, bucket.id).length === 0 ? [] : [`Bucket ${shown(bucket)} has exports on the server. Download and delete them`];

/** A volume in a local pool belongs to one member. */
export function reachObstacles(
  { to }: Pools,
  { instances, volumes }: MoveGroup,
  usersOf: (volume: StorageVolumeRecord) => readonly number[],
): string[] {
  if (isSharedPool(to) || new Set(instances.map(({ nodeId }) => nodeId)).size < 2) return [];
  return volumes
    .filter((volume) => new Set(usersOf(volume)).size > 1)
    .map((volume) => `Instances on several members use volume ${shown(volume)}. Move them to one member, or choose a shared pool`);
}

/** For an instance that runs, and would be stopped. */
export function stopObstacles(instance: InstanceRecord): string[] {
  if (isOfRun(instance.config)) return [`Instance ${shown(instance)} belongs to a run, which a stop would end. Wait for its end`];
  if (isStartProtected(instance))
    return [`Instance ${shown(instance)} would not start again. Unset its security.protection.start, or stop it`];
  return [];
}
