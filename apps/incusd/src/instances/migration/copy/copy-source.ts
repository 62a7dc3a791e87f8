import { conflict } from '@incus/base/fault.js';
import { dataVersionOf, SOURCE_REPLACED } from '@incus/api/instances/generation.js';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { splitSnapshotName } from '@incus/api/values/names.js';
import { getInstanceSnapshot, type InstanceSnapshotRecord } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import { getInstance, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { Caller } from '../../../core/access/caller.js';
import { APPLICATION_KEY, IMAGE_CONFIG_KEY } from '@incus/api/instances/oci-config.js';

/** The instance or snapshot that is copied. */
export interface CopySource {
  readonly instance: InstanceRecord;
  /** Undefined: the instance itself. */
  readonly snapshot: InstanceSnapshotRecord | undefined;
}

export interface SourceName {
  readonly project: string;
  /** `INSTANCE` or `INSTANCE/SNAPSHOT`. */
  readonly name: string;
}

export const sourceNameOf = (caller: Caller, { source }: InstancesPost): SourceName => ({
  project: source.project || caller.project,
  name: source.source ?? '',
});

export const copiesSnapshots = (post: InstancesPost, source: CopySource): boolean =>
  source.snapshot === undefined && post.source.instance_only !== true;

/** @throws Fault `not-found` */
export function findSource(view: View, { project, name }: SourceName): CopySource {
  const { parent, snapshot } = splitSnapshotName(name);
  if (snapshot === undefined) return { instance: getInstance(view, project, parent), snapshot: undefined };
  return getInstanceSnapshot(view, project, parent, snapshot);
}

/** A copy gets only those volatile keys of its source that describe the copied files. */
export const copiedConfig = (config: ConfigMap): ConfigMap =>
  Object.fromEntries(
    Object.entries(config).filter(
      ([key]) =>
        !key.startsWith('volatile.') ||
        ['volatile.base_image', 'volatile.last_state.idmap', APPLICATION_KEY, IMAGE_CONFIG_KEY].includes(key),
    ),
  );

/** @param post Its configuration may come from an earlier look at the source than `before`. @throws Fault `conflict` */
export function requireSameSource(post: InstancesPost, before: CopySource, now: CopySource): void {
  const versionOf = ({ instance }: CopySource): string => dataVersionOf(instance.config, instance.expandedDevices);
  if (now.snapshot === undefined && versionOf(now) !== (post.source.x_generation || versionOf(before))) throw conflict(SOURCE_REPLACED);
}
