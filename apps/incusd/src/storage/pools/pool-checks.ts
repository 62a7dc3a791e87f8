import { invalid } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { StoragePoolPut, StoragePoolsPost } from '@incus/api/storage/storage-pool.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { requireName, storagePoolNameError } from '@incus/api/values/names.js';
import { parseByteSize } from '@incus/api/values/units.js';
import { requireShortLists } from '@incus/api/values/list-limits.js';
import type { StorageDriver, StorageDriverDefinition } from '@incus/drivers/storage/driver.js';
import { findNodeById } from '@incus/db/repositories/cluster/nodes.repository.js';
import { divergedReplicasIn } from '@incus/db/repositories/replication/replicas.repository.js';
import { listBuckets } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import { validateChanges } from '@incus/api/values/stored-values.js';
import {
  memberPoolKeys,
  sharedPoolKeys,
  type StoragePoolRecord,
  storagePoolUsers,
} from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { View } from '@incus/db/store/store.js';
import { checkPoolKeys } from './clustered-pools.service.js';
import type { PoolMounts } from './pool-mounts.js';
import { requireUsableDiskSizes } from '@incus/api/instances/usable-sizes.js';

interface Scope {
  readonly isClustered: boolean;
  /** A member's name, or empty for the cluster-wide keys. */
  readonly target: string;
}

/** What does not depend on the driver. @throws Fault `invalid` */
export function checkNewPool(mounts: PoolMounts, post: StoragePoolsPost): void {
  requireName(storagePoolNameError, post.name);
  if (post.driver === '') throw invalid('No driver provided');
  for (const own of [{}, ...Object.values(post.x_member_config ?? {})]) requireShortLists([post.config, own]);
  for (const config of [post.config, ...Object.values(post.x_member_config ?? {})]) requireUsableDiskSizes(config);
  mounts.requireKnownToMembers(post.config);
}

/** @returns What to store. @throws Fault `invalid` */
export function checkedPoolChange(
  { driver, mounts }: { readonly driver: StorageDriver; readonly mounts: PoolMounts },
  current: StoragePoolRecord,
  asked: StoragePoolPut,
  scope: Scope,
): StoragePoolPut {
  const put = kept(current, asked, scope);
  requireShortLists([put.config], [current.config]);
  mounts.requireKnownToMembers(put.config, current.config);
  requireUsableDiskSizes(put.config, current.config);
  validateChanges(put.config, current.config, (config) => driver.pools.validate(config));
  if (current.localStatus === 'Created') checkPoolChange(driver.definition, current.config, put.config);
  return put;
}

/** A key whose change makes the names of buckets mean different buckets in a gateway. */
export const changedLocationKey = ({ gateway }: StorageDriverDefinition, before: ConfigMap, after: ConfigMap): string | undefined =>
  gateway?.locationKeys.find((key) => (before[key] ?? '') !== (after[key] ?? ''));

/** @throws Fault `invalid` */
export function requireReachableBuckets(view: View, driver: StorageDriver, pool: StoragePoolRecord, after: ConfigMap): void {
  const key = changedLocationKey(driver.definition, pool.config, after);
  if (key !== undefined && listBuckets(view, { pool: pool.name }).length > 0)
    throw invalid(`Cannot change ${quote(key)} while the storage pool has buckets`);
}

/** @throws Fault `invalid` */
export function requireUnusedPool(view: View, pool: StoragePoolRecord): void {
  if (storagePoolUsers(view, pool).some((user) => user.path[0] !== 'images'))
    throw invalid('The storage pool is currently in use', coded('in-use'));
  const [unsaved] = divergedReplicasIn(view, pool.name);
  if (unsaved !== undefined)
    throw invalid(
      `Cluster member ${quote(findNodeById(view, unsaved.nodeId)?.name ?? '')} has data from a failover in the storage pool that is not saved yet. Wait until the member has saved it, or remove the member with --force`,
    );
}

/** In a cluster, a change of the cluster-wide keys keeps the member-specific ones, and the reverse. @throws Fault `invalid` */
function kept(current: StoragePoolRecord, asked: StoragePoolPut, { isClustered, target }: Scope): StoragePoolPut {
  if (!isClustered) return asked;
  checkPoolKeys(current, asked.config, { isClustered, target });
  if (target === '' && current.status !== 'Created') throw invalid('Cannot update storage pool global config when not in created state');
  const others = target === '' ? memberPoolKeys(current.config) : sharedPoolKeys(current.config);
  return { ...asked, config: { ...others, ...asked.config } };
}

/** @throws Fault `invalid` for what cannot change once a pool exists. */
function checkPoolChange(driver: StorageDriverDefinition, before: ConfigMap, after: ConfigMap): void {
  if ((after['source'] ?? '') !== (before['source'] ?? '')) throw invalid('Pool source cannot be changed when not in pending state');
  if (driver.capabilities(after).shared !== driver.capabilities(before).shared)
    throw invalid(`${driver.sharedKey ?? 'Sharing'} cannot be changed after the creation of a pool`);
  const size = after['size'] ?? '';
  if (size !== (before['size'] ?? '') && parseByteSize(size) < parseByteSize(before['size'] ?? '')) throw invalid('Pool cannot be shrunk');
}
