import { type Shape, flag, optionalTimestamp, patch, struct, structOrNull, text, timestamp } from '../values/go-json.schema.js';
import { instancePostTargetFields } from './instance.schema.js';
import type { InstanceSnapshotPost, InstanceSnapshotPut, InstanceSnapshotsPost } from './instance-snapshot.js';

const instanceSnapshotsPostFields = {
  name: text,
  stateful: flag,
  expires_at: optionalTimestamp,
} satisfies Shape<InstanceSnapshotsPost>;

const instanceSnapshotPostFields = {
  name: text,
  migration: flag,
  target: structOrNull(instancePostTargetFields),
  live: flag,
} satisfies Shape<InstanceSnapshotPost>;

const instanceSnapshotPutFields = {
  expires_at: timestamp,
} satisfies Shape<InstanceSnapshotPut>;

export const InstanceSnapshotsPostSchema = struct<InstanceSnapshotsPost>(instanceSnapshotsPostFields);
export const InstanceSnapshotPostSchema = struct<InstanceSnapshotPost>(instanceSnapshotPostFields);
export const InstanceSnapshotPutPatchSchema = patch<InstanceSnapshotPut>(instanceSnapshotPutFields);
