/** Volatile keys are the daemon's own notes, and it acts on them. In a restricted project clients do not get to choose them. */
import { invalid } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { allowedGroups, forbiddenVolatile } from '@incus/api/projects/project-restrictions.js';
import type { JudgedInstance } from '@incus/db/repositories/admission/judged.js';
import type { ProjectRecord } from '@incus/db/repositories/projects.repository.js';
import type { InstanceType } from '@incus/drivers/instance/spec/instance-spec.js';
import { GROUP_KEY } from '../core/placement-facts.js';

/** They identify an instance to its guest, and give it nothing else. */
const IDENTITY = /^volatile\.(uuid|uuid\.generation|cloud-init\.instance-id|[^.]+\.(name|bus))$/;

function forbidden(project: ProjectRecord, type: InstanceType, trusted: ConfigMap, config: ConfigMap): string[] {
  const groups = allowedGroups(project.config);
  // Placement in a group is noted in this key: a client that may use the group may have it written.
  const isAllowedGroup = groups === undefined || groups.includes(config[GROUP_KEY] ?? '');
  return forbiddenVolatile(project.config, type, trusted, config).filter((key) => key !== GROUP_KEY || !isAllowedGroup);
}

/** @param trusted What the daemon wrote. @throws Fault `invalid` for a key that the client sets or changes */
export function refuseVolatile(project: ProjectRecord, { type, name, config }: JudgedInstance, trusted: ConfigMap): void {
  const [key] = forbidden(project, type, trusted, config);
  if (key === undefined) return;
  const verb = trusted[key] === undefined ? 'Setting' : 'Changing';
  throw invalid(`${verb} ${quote(key)} on ${type} ${quote(name)} in project ${quote(project.name)} is forbidden`);
}

/**
 * Configuration out of a backup, a migration or a snapshot, any of which a client may have made up.
 * @param present That of the instance which gets it; its values take the place of the forbidden ones.
 */
export function withTrustedVolatile(project: ProjectRecord, type: InstanceType, config: ConfigMap, present: ConfigMap = {}): ConfigMap {
  const replaced = new Set(forbidden(project, type, present, config).filter((key) => !IDENTITY.test(key)));
  const entries = Object.entries(config).map(([key, value]) => [key, replaced.has(key) ? present[key] : value] as const);
  return Object.fromEntries(entries.flatMap(([key, value]) => (value === undefined ? [] : [[key, value]])));
}
