/** The keys that a shared project gets, and what in it stands against them. */
import { Fault, invalid } from '@incus/base/fault.js';
import type { SharesPost } from '@incus/api/access/sharing.js';
import { waysToRoot } from '@incus/api/projects/ways-to-root.js';
import { checkNewLimits, type CountedInstance, type ProjectContents } from '@incus/api/projects/project-limits.js';
import { checkRestrictions, isRestrictedProject, listed, PROXIES } from '@incus/api/projects/project-restrictions.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { validateChanges } from '@incus/api/values/stored-values.js';
import { getBackupRepository, listBackupRepositories } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { findClusterGroup } from '@incus/db/repositories/cluster/cluster-groups.repository.js';
import { listServers } from '@incus/db/repositories/cluster/nodes.repository.js';
import { projectContents } from '@incus/db/repositories/projects/project-contents.repository.js';
import type { ProjectRecord } from '@incus/db/repositories/projects/projects.repository.js';
import { storagePoolNames } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { View } from '@incus/db/store/store.js';
import { isMeantToRun } from '../../instances/core/meant-to-run.js';
import { checkProjectConfig, withInitialFeatures } from '../../projects/project-config.js';
import { withoutEmpty } from '../../projects/stacks/differences.js';
import { networkKeys } from './share-networks.js';

const REPOSITORIES = 'restricted.backups.repositories';
const GROUPS = 'restricted.cluster.groups';

const NEW_QUOTAS: ConfigMap = { 'limits.instances': '8', 'limits.memory': '8GiB', 'limits.disk': '100GiB', 'limits.snapshots': '100' };

const VIOLATIONS_SHOWN_MAX = 20;

export interface ProjectChange {
  /** Only those that change. An empty value unsets a key. */
  readonly keys: ConfigMap;
  /** All keys after the change. */
  readonly config: ConfigMap;
}

/** @param project Undefined for a new one. @throws Fault `invalid`, `not-found` */
export function planProject(view: View, project: ProjectRecord | undefined, post: SharesPost): ProjectChange {
  const asked = post.config;
  if (!isTrue(asked['restricted'] ?? 'true')) throw invalid('A shared project is always restricted. Leave out the key "restricted"');
  const before = project?.config ?? withInitialFeatures({});
  const defaults = { ...defaultsOf(view, project), ...networkKeys(view, project, post) };
  const config = withoutEmpty({ ...defaults, ...before, ...asked, ...noDiskQuota(asked), restricted: 'true' });
  const changed = Object.keys({ ...before, ...config }).filter((key) => before[key] !== config[key]);
  if (!isTrue(config['features.profiles'])) throw invalid('A shared project needs profiles of its own: features.profiles=true');
  validateChanges(config, before, (keys) => checkProjectConfig(keys, storagePoolNames(view)));
  for (const name of listed(asked, REPOSITORIES)) getBackupRepository(view, name);
  const [way] = waysToRoot(config);
  if (way !== undefined) {
    const remedy = way === PROXIES ? `To allow published ports only, set ${way}=ports` : `Set that key to an empty value: ${way}=`;
    throw invalid(`With ${way}=${config[way]}, the colleague could become root on the server. ${remedy}`);
  }
  if (project !== undefined) requireFitting({ ...projectContents(view, project.name), project: { ...project, config } }, changed);
  return { keys: Object.fromEntries(changed.sort().map((key) => [key, config[key] ?? ''])), config };
}

/** A form cannot tell an empty field from an empty value. */
const noDiskQuota = (asked: ConfigMap): ConfigMap => (asked['limits.disk'] === 'none' ? { 'limits.disk': '' } : {});

/** A project that is restricted already keeps the grants that it has. */
function defaultsOf(view: View, project: ProjectRecord | undefined): ConfigMap {
  if (project !== undefined && isRestrictedProject(project.config)) return {};
  const [only, second] = listBackupRepositories(view);
  const grants = { 'restricted.backups': 'allow', 'restricted.snapshots': 'allow', [REPOSITORIES]: second ? '' : (only?.name ?? '') };
  if (project !== undefined) return grants;
  // Replicas need a group. The instances of an existing project may be outside of it.
  const hasGroup = listServers(view).length > 1 && findClusterGroup(view, 'default') !== undefined;
  return { ...grants, ...NEW_QUOTAS, [GROUPS]: hasGroup ? 'default' : '' };
}

/** `restricted=true` alone leaves existing objects as they are, and a privileged container would give the colleague root. */
function requireFitting(contents: ProjectContents, changed: readonly string[]): void {
  const none = { ...contents, instances: [], profiles: [], volumes: [] };
  const parts = [
    ...contents.profiles.map((profile) => ({ ...none, profiles: [profile] })),
    ...contents.instances.map((instance) => ({ ...none, instances: [instance] })),
    ...contents.volumes.map((volume) => ({ ...none, volumes: [volume] })),
  ];
  const checks = [...parts.map((part) => () => checkRestrictions(part)), () => checkNewLimits(contents, changed)];
  const violations = [...checks.flatMap(refusalOf), ...contents.instances.filter(isStillPrivileged).map(restartAdvice)];
  if (violations.length === 0) return;
  const hidden = violations.length - VIOLATIONS_SHOWN_MAX;
  const lines = [...violations.slice(0, VIOLATIONS_SHOWN_MAX), ...(hidden > 0 ? [`and ${hidden} more`] : [])];
  throw invalid(
    `Project ${quote(contents.project.name)} cannot be shared, and nothing was changed. Mend these, or share a new project:\n- ${lines.join('\n- ')}`,
  );
}

/** A container keeps the ID map of its start, whatever its keys say since. */
const isStillPrivileged = ({ type, config }: CountedInstance): boolean =>
  type === 'container' && isMeantToRun({ config }) && config['volatile.idmap.current'] === '[]' && !isTrue(config['security.privileged']);

const restartAdvice = ({ name }: CountedInstance): string => `Container ${quote(name)} stays privileged until you restart it`;

function refusalOf(check: () => void): string[] {
  try {
    check();
    return [];
  } catch (error) {
    if (error instanceof Fault) return [error.message];
    throw error;
  }
}

/** What the colleague cannot do, and what the restrictions leave open. */
export function projectNotes(config: ConfigMap): string[] {
  const unlimited = Object.keys(NEW_QUOTAS).filter((key) => !config[key]);
  const notes = {
    'restricted.ingress.domains': 'The project has no domain, so it can have no routes',
    [REPOSITORIES]: 'The project has no backup repository, so it can schedule no backups',
  };
  const lacks = Object.entries(notes).flatMap(([key, note]) => (config[key] ? [] : note));
  return unlimited.length === 0 ? lacks : [`The project has no quota in ${unlimited.join(', ')}`, ...lacks];
}
