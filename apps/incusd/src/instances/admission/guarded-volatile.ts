/** The daemon keeps its own state in volatile keys and acts on them. In a restricted project, clients may not set them. */
import { invalid } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { allowedGroups, forbiddenVolatile } from '@incus/api/projects/project-restrictions.js';
import type { JudgedInstance } from '@incus/db/repositories/admission/judged.js';
import type { ProjectRecord } from '@incus/db/repositories/projects/projects.repository.js';
import type { InstanceType } from '@incus/drivers/instance/spec/instance-spec.js';
import { GROUP_KEY } from '../core/placement-facts.js';

/** These keys only identify an instance to its guest. They grant no access. */
const IDENTITY = /^volatile\.(uuid|uuid\.generation|cloud-init\.instance-id|[^.]+\.(name|bus))$/;

function forbidden(project: ProjectRecord, type: InstanceType, trusted: ConfigMap, config: ConfigMap): string[] {
  const groups = allowedGroups(project.config);
  // This key records placement in a cluster group. A client that may use the group may set it.
  const isAllowedGroup = groups === undefined || groups.includes(config[GROUP_KEY] ?? '');
  return forbiddenVolatile(project.config, type, trusted, config).filter((key) => key !== GROUP_KEY || !isAllowedGroup);
}

/** @param trusted The keys that the daemon wrote. @throws Fault `invalid` for a key that the client sets or changes */
export function refuseVolatile(
  project: ProjectRecord,
  { type, name, config }: Pick<JudgedInstance, 'type' | 'name' | 'config'>,
  trusted: ConfigMap,
): void {
  const [key] = forbidden(project, type, trusted, config);
  if (key === undefined) return;
  const verb = trusted[key] === undefined ? 'Setting' : 'Changing';
  throw invalid(`${verb} ${quote(key)} on ${type} ${quote(name)} in project ${quote(project.name)} is forbidden`);
}

/**
 * Removes forbidden volatile keys from the configuration of a backup, a migration or a snapshot, which a client may have forged.
 * @param present The configuration of the target instance. Its values replace the forbidden ones.
 */
export function withTrustedVolatile(project: ProjectRecord, type: InstanceType, config: ConfigMap, present: ConfigMap = {}): ConfigMap {
  const replaced = new Set(forbidden(project, type, present, config).filter((key) => !IDENTITY.test(key)));
  const entries = Object.entries(config).map(([key, value]) => [key, replaced.has(key) ? present[key] : value] as const);
  return Object.fromEntries(entries.flatMap(([key, value]) => (value === undefined ? [] : [[key, value]])));
}
