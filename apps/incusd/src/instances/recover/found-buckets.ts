import { invalid } from '@incus/base/fault.js';
import { hasDiskLimit } from '@incus/api/projects/project-limits.js';
import { quote } from '@incus/api/values/go-text.js';
import { effectiveProject, getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { insertBucketKey } from '@incus/db/repositories/storage/storage-bucket-keys.repository.js';
import { findBucket, insertBucket } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import type { StorageBucketKey } from '@incus/api/storage/storage-bucket.js';
import type { Tx, View } from '@incus/db/store/store.js';
import { withPoolPresets } from '@incus/drivers/storage/config/volume-config.js';
import type { PoolSpec } from '@incus/drivers/storage/contract/specs.js';
import type { Caller } from '../../core/access/caller.js';
import { bucketNameError } from '../../storage/buckets/core/bucket-checks.js';
import { bucketEvent } from '../../storage/buckets/core/bucket-names.js';

export interface FoundBucket {
  readonly kind: 'bucket';
  readonly project: string;
  readonly name: string;
}

/** Undefined for a bucket that the database knows. @throws Fault `invalid` */
export function unknownBucket(
  view: View,
  nodeId: number,
  pool: string,
  { project, name }: Omit<FoundBucket, 'kind'>,
): FoundBucket | undefined {
  if (findBucket(view, nodeId, { pool, project, name }) !== undefined) return undefined;
  const problem = bucketNameError(name);
  if (problem !== undefined) throw invalid(`Bucket ${quote(name)} in project ${quote(project)}: ${problem}`);
  return { kind: 'bucket', project, name };
}

/** Its configuration and its keys were lost with the database. @param key Its new first key. */
export function insertFoundBucket(
  tx: Tx,
  caller: Caller,
  { spec, nodeId }: { readonly spec: PoolSpec; readonly nodeId: number },
  { project, name }: FoundBucket,
  key: StorageBucketKey,
): void {
  if (effectiveProject(tx, project, 'storage.buckets') !== project) throw invalid('The project needs features.storage.buckets=true');
  const bucket = { pool: spec.name, project, name, nodeId, description: '', config: withPoolPresets(spec.config, 'bucket', {}) };
  if (!bucket.config['size'] && hasDiskLimit(getProject(tx, project).config, spec.name))
    throw invalid(
      'The project has a disk limit, and the size of the bucket is unknown. Set "volume.size" on the pool or unset the limit, and recover again',
    );
  insertBucketKey(tx, insertBucket(tx, bucket), key);
  tx.emit(bucketEvent(caller, 'created', bucket));
}
