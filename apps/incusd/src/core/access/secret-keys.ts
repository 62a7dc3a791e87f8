import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isSecretInstanceKey } from '@incus/api/instances/instance-config-keys.js';
import { hasLabels, mayBeLabel } from '@incus/api/server/stack-labels.js';
import type { Profile } from '@incus/api/projects/profile.js';
import type { InstanceSnapshotRecord } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import { may } from './authorizer.js';
import type { Caller } from './caller.js';
import { type ObjectRef, projectObject } from './entitlements.js';

/**
 * The configuration of an object as a caller sees it. Only callers who may change the object get its secret keys, so that reading
 * and writing it back never loses one. Compute ETags from the result: a hash over a secret lets a viewer test guesses.
 *
 * @param isSecret From the key registry of the object's type.
 */
export function visibleConfig(caller: Caller, object: ObjectRef, config: ConfigMap, isSecret: (key: string) => boolean): ConfigMap {
  return may(caller, 'can_edit', object) ? config : without(config, isSecret);
}

const without = (config: ConfigMap, isSecret: (key: string) => boolean): ConfigMap =>
  Object.fromEntries(Object.entries(config).filter(([key]) => !isSecret(key)));

/** An instance, a snapshot or a profile for a viewer. */
const withoutSecretKeys = <T extends { readonly config: ConfigMap }>(object: T): T => ({
  ...object,
  config: without(object.config, secretsOf(object.config)),
});

const secretsOf = (config: ConfigMap): ((key: string) => boolean) =>
  hasLabels(config) ? (key) => isSecretInstanceKey(key) || mayBeLabel(key) : isSecretInstanceKey;

/** A caller who may read the files of an instance finds its secrets there anyway, and needs them for a copy. */
export const seesSecretsOf = (caller: Caller, { project, name }: Pick<ObjectRef, 'project' | 'name'>): boolean =>
  (['can_access_files', 'can_edit'] as const).some((entitlement) => may(caller, entitlement, { type: 'instance', project, name }));

/** A caller who may create instances with a profile finds its secrets in them anyway. */
export const visibleProfile = (caller: Caller, profile: Profile): Profile =>
  may(caller, 'can_edit', { type: 'profile', project: profile.project, name: profile.name }) ||
  may(caller, 'can_create_instances', projectObject(caller.allProjects ? profile.project : caller.project))
    ? profile
    : withoutSecretKeys(profile);

export function visibleInstance(caller: Caller, record: InstanceRecord): InstanceRecord {
  if (seesSecretsOf(caller, record)) return record;
  const expandedConfig = without(record.expandedConfig, secretsOf(record.config));
  return { ...withoutSecretKeys(record), expandedConfig, profileContents: record.profileContents.map(withoutSecretKeys) };
}

export const visibleSnapshot = (caller: Caller, instance: InstanceRecord, snapshot: InstanceSnapshotRecord): InstanceSnapshotRecord =>
  seesSecretsOf(caller, instance) ? snapshot : withoutSecretKeys(snapshot);

/** @param config Of the volume, or of one of its snapshots. */
export function visibleVolumeConfig(caller: Caller, volume: StorageVolumeRecord, config: ConfigMap): ConfigMap {
  if (!hasLabels(config)) return config;
  const { project, pool, type, name } = volume;
  return visibleConfig(caller, { type: 'storage_volume', project, name: `${pool}/${type}/${name}` }, config, mayBeLabel);
}
