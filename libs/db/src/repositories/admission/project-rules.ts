/** Limits and restrictions of projects, applied to a change that is not written yet. */
import { Fault, faultFrom } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import {
  checkConfigHostAccess,
  checkDeviceHostAccess,
  checkVolumeHostAccess,
  type DeviceSurroundings,
} from '@incus/api/projects/project-host-access.js';
import {
  addsToSums,
  checkLimits,
  type CountedObjects,
  type CountedProfile,
  type CountedVolume,
  hasCountLimits,
  hasLimits,
} from '@incus/api/projects/project-limits.js';
import { allowedGroups, blocks, checkRestrictions, isRestrictedProject } from '@incus/api/projects/project-restrictions.js';
import { networkTypeOfCode } from '@incus/api/networks/network-types.js';
import { overQuota, restrictedBy } from '@incus/api/projects/project-remedies.js';
import { isKeptReady } from '@incus/api/instances/lifetime.js';
import { configJson, parseConfig } from '../core/config-rows.js';
import { findNodeById } from '../cluster/nodes.repository.js';
import { contentsOf, contentsWithoutInstances, countedInstance, instanceCountsOf } from '../projects/project-contents.repository.js';
import { effectiveProjectOf, findProject, type ProjectRecord } from '../projects/projects.repository.js';
import { TYPES } from '../storage/storage-volume-rows.js';
import type { View } from '../../store/store.js';
import type { Change, JudgedInstance } from './judged.js';

/** What one request changes in one project. An object that comes from another project is new here. */
export interface ProjectChange {
  readonly instances?: readonly Change<JudgedInstance>[];
  readonly profile?: Change<CountedProfile> | undefined;
  readonly volume?: Change<CountedVolume>;
  /** Of the exports that an object brings from a different project. */
  readonly exportBytes?: number;
}

export const hasRules = ({ config }: ProjectRecord): boolean => hasLimits(config) || isRestrictedProject(config);

/**
 * @param attempted For the message, such as `instance creation`.
 * @throws Fault `invalid` that names the limit or restriction
 */
export function requireProjectRules(view: View, name: string, attempted: string, change: ProjectChange): void {
  const project = findProject(view, name);
  if (project === undefined || !hasRules(project)) return;
  const { instances = [], profile, volume, exportBytes = 0 } = change;
  // One that is kept ready gives way afterwards: see `ReadyRoom`.
  const counted = { ...change, instances: instances.filter((one) => one.before === undefined || !isKeptReady(one.before.config)) };
  const before = side(counted, 'before');
  const after = side(counted, 'after');
  const replaced = new Set(before.instances.map((instance) => instance.name));
  // Restrictions judge everything in the project. Limits need the other instances only for a sum that grows.
  const needsAll = isRestrictedProject(project.config) || addsToSums(project, before, after);
  const needsCounts = !needsAll && after.instances.length > before.instances.length && hasCountLimits(project.config);
  const stored = needsAll ? contentsOf(view, project) : contentsWithoutInstances(view, project);
  const contents = {
    project,
    unlisted: needsCounts ? instanceCountsOf(view, project, [...replaced]) : undefined,
    files: stored.files && { ...stored.files, backups: stored.files.backups + exportBytes },
    instances: [...stored.instances.filter((instance) => !replaced.has(instance.name)), ...after.instances],
    profiles: [...stored.profiles.filter((one) => one.name !== profile?.before?.name), ...(profile === undefined ? [] : [profile.after])],
    volumes: [...stored.volumes.filter(({ id, kind }) => id !== volume?.before?.id || kind !== volume?.before?.kind), ...after.volumes],
  };
  const surroundings = surroundingsOf(view, project);
  try {
    checkLimits(contents, { before, after });
    checkRestrictions(contents);
    const owners = [...instances.map((one) => ({ ...one, kind: one.after.type })), ...(profile ? [{ ...profile, kind: 'profile' }] : [])];
    for (const { kind, before: former, after: owner } of owners) {
      checkConfigHostAccess(project, { ...owner, kind }, former?.config ?? {});
      checkDeviceHostAccess(project, { ...owner, kind }, former?.devices ?? {}, surroundings);
    }
  } catch (cause) {
    throw faultFrom(`Failed checking if ${attempted} allowed`, cause);
  }
}

function side({ instances = [], volume }: ProjectChange, which: 'before' | 'after'): CountedObjects {
  return { instances: instances.flatMap((change) => change[which] ?? []).map(countedInstance), volumes: [volume?.[which] ?? []].flat() };
}

/** For the configuration of a volume of any type, before the volume is mounted with it. @throws Fault `invalid` */
export function requireVolumeOptions(
  view: View,
  volume: { readonly project: string; readonly pool: string; readonly config: ConfigMap },
  before: ConfigMap = {},
): void {
  const project = findProject(view, volume.project);
  if (project !== undefined) checkVolumeHostAccess(project, volume.config, before, () => poolConfigOf(view, volume.pool));
}

/** For the member that an instance of the project is to be on. @throws Fault `forbidden` */
export function requireMemberAllowed(view: View, project: string, nodeId: number): void {
  const refusal = memberRefusal(view, project, nodeId);
  if (refusal !== undefined) throw refusal;
}

/** Undefined if the project may use the member. */
export function memberRefusal(view: View, project: string, nodeId: number): Fault | undefined {
  const allowed = allowedGroups(findProject(view, project)?.config ?? {});
  const node = allowed === undefined ? undefined : findNodeById(view, nodeId);
  // A server that is not clustered has no identity.
  if (node?.identity === undefined || node.groups.some((group) => allowed?.includes(group))) return undefined;
  return new Fault(
    'forbidden',
    `Project isn't allowed to use this cluster member: ${quote(node.name)}. Use a member of group ${allowed?.map(quote).join(', ')}`,
    restrictedBy(project, ['restricted.cluster.groups'], 'target'),
  );
}

/** Of instances and of custom volumes. */
export const snapshotCountOf = (view: View, projectId: number): number =>
  view.get<{ count: number }>(
    `SELECT (SELECT count(*) FROM instances_snapshots s JOIN instances i ON i.id = s.instance_id WHERE i.project_id = ?)
      + (SELECT count(*) FROM storage_volumes_snapshots s JOIN storage_volumes v ON v.id = s.storage_volume_id
         WHERE v.project_id = ? AND v.type = ?) AS count`,
    ...[projectId, projectId, TYPES.indexOf('custom')],
  )?.count ?? 0;

/** For snapshots that arrive with an instance or a custom volume. @throws Fault `forbidden` */
export function requireSnapshotsAllowed(view: View, project: string, count: number): void {
  if (count === 0) return;
  refuseBlocked(view, project, 'snapshot', 'copy or export without them (--instance-only, --volume-only), delete them');
  const found = findProject(view, project);
  const limit = found?.config['limits.snapshots'];
  if (found === undefined || !limit) return;
  const used = snapshotCountOf(view, found.id);
  if (used + count > Number(limit))
    throw new Fault(
      'forbidden',
      `Project ${quote(project)} may have ${limit} snapshots. Delete some, or raise "limits.snapshots"`,
      overQuota(project, { key: 'limits.snapshots', used, limit, needed: used + count }),
    );
}

/** For backups that move with an instance or a custom volume. @throws Fault `forbidden` */
export function requireBackupsAllowed(view: View, project: string, count: number): void {
  if (count > 0) refuseBlocked(view, project, 'backup', 'delete the backups first');
}

function refuseBlocked(view: View, project: string, kind: 'snapshot' | 'backup', advice: string): void {
  const key = `restricted.${kind}s`;
  if (blocks(findProject(view, project)?.config ?? {}, key))
    throw new Fault(
      'forbidden',
      `Project ${quote(project)} doesn't allow for ${kind} creation: ${advice}, or set ${key}=allow`,
      restrictedBy(project, [key]),
    );
}

const surroundingsOf = (view: View, project: ProjectRecord): DeviceSurroundings => ({
  routedOn: (network) => {
    const owner = effectiveProjectOf(project, 'networks');
    const row = view.get<{ type: number; uplink: string | null }>(
      `SELECT n.type, (SELECT value FROM networks_config WHERE network_id = n.id AND key = 'network') AS uplink
       FROM networks n JOIN projects p ON p.id = n.project_id WHERE p.name = ? AND n.name = ?`,
      owner,
      network,
    );
    if (row === undefined || networkTypeOfCode(row.type).nicRoutesOnHost) return network;
    return owner === project.name ? undefined : (row.uplink ?? network);
  },
  poolConfig: (pool) => poolConfigOf(view, pool),
});

const poolConfigOf = (view: View, pool: string): ConfigMap =>
  parseConfig(
    view.get<{ config: string }>(
      `SELECT ${configJson('storage_pools_config', 'storage_pool_id', 'sp.id')} AS config FROM storage_pools sp WHERE sp.name = ?`,
      pool,
    )?.config ?? '{}',
  );
