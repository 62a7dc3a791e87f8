import { randomUUID } from 'node:crypto';
import { conflict, Fault } from '@incus/base/fault.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { listInstanceSnapshots, type InstanceSnapshotRecord } from '@incus/db/repositories/instance-snapshots.repository.js';
import { expand, findInstance, type InstanceRecord } from '@incus/db/repositories/instances.repository.js';
import { findNodeById } from '@incus/db/repositories/nodes.repository.js';
import { effectiveProject, getProject, type ProjectRecord } from '@incus/db/repositories/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { InstanceVolume } from '../../storage/instance-volumes.port.js';
import type { ConfigChecks } from '../admission/config-checks.js';
import { instanceKey } from '../../access/qualified-names.js';
import { type DeviceEntry, rootDisk } from '../core/device-selectors.js';
import { requestedProfiles } from '../core/requested-profiles.js';
import { GROUP_KEY } from '../core/placement-facts.js';
import { admitBelongings } from '@incus/db/repositories/instance-moves.repository.js';
import { admit } from '../admission/instance-admission.js';

/** What is to be different about an instance once it has moved; undefined: as it is. */
export interface Changes {
  readonly name?: string | undefined;
  readonly project?: string | undefined;
  readonly pool?: string | undefined;
  /** Over what it has. */
  readonly config?: ConfigMap | undefined;
  readonly devices?: DevicesMap | undefined;
  /** Instead of what it has. */
  readonly profiles?: readonly string[] | undefined;
  /** Its snapshots stay behind, and are gone with what stays behind. */
  readonly instanceOnly?: boolean | undefined;
  /** The cluster group that its member was chosen from, noted with it. */
  readonly group?: string | undefined;
}

export interface Relocation {
  readonly from: InstanceVolume;
  readonly to: InstanceVolume;
  readonly project: ProjectRecord;
  readonly profileProject: string;
  /** The instance as it will be, but for where. */
  readonly after: InstanceRecord;
  /** Those that go along, oldest first, as they will be. */
  readonly snapshots: readonly InstanceSnapshotRecord[];
}

/** Everything about a move, decided and checked on the result. @throws Fault */
export function planRelocation(
  view: View,
  instance: InstanceRecord,
  from: InstanceVolume,
  changes: Changes & { readonly nodeId: number },
  checks: Pick<ConfigChecks, 'change' | 'instance'>,
): Relocation {
  const project = getProject(view, changes.project ?? instance.project);
  const name = changes.name ?? instance.name;
  const isElsewhere = project.name !== instance.project || name !== instance.name;
  if (isElsewhere && findInstance(view, project.name, name) !== undefined) throw conflict(`Instance "${name}" already exists`);
  if (changes.pool !== undefined && changes.pool === from.pool)
    throw new Fault('internal', 'Requested storage pool is the same as current pool');
  const profileProject = effectiveProject(view, project.name, 'profiles');
  const names = changes.profiles ?? instance.profiles;
  const profiles = requestedProfiles(view, profileProject, names);
  const renewed: ConfigMap = name === instance.name ? {} : { 'volatile.cloud-init.instance-id': randomUUID() };
  const config: ConfigMap = {
    ...instance.config,
    ...changes.config,
    ...renewed,
    ...(changes.group === undefined ? {} : { [GROUP_KEY]: changes.group }),
  };
  // As in Incus, an instance that is moved to a member outside its group leaves the group.
  if (changes.nodeId !== instance.nodeId && findNodeById(view, changes.nodeId)?.groups.includes(config[GROUP_KEY] ?? '') !== true)
    delete config[GROUP_KEY];
  const devices = withRoot(
    instance,
    { ...instance.devices, ...changes.devices },
    changes,
    expand({ config: {}, devices: {} }, profiles).devices,
  );
  const expanded = expand({ config, devices }, profiles);
  const { type } = instance;
  const root = rootDisk(expanded.devices);
  const { pool = '', size } = root[1];
  const after: InstanceRecord = {
    ...instance,
    project: project.name,
    name,
    config,
    devices,
    profiles: names,
    expandedConfig: expanded.config,
    expandedDevices: expanded.devices,
  };
  const origin = { before: instance, trusted: { ...instance.config, ...renewed }, isElsewhere: changes.nodeId !== instance.nodeId };
  admit(view, checks, { ...after, nodeId: changes.nodeId }, origin);
  const to = { pool, project: project.name, name, key: instanceKey(project.name, name), type, size };
  if (project.name !== instance.project) admitBelongings(view, instance, { from, to }, { withSnapshots: changes.instanceOnly !== true });
  const snapshots = changes.instanceOnly === true ? [] : listInstanceSnapshots(view, instance.id);
  return {
    from,
    to,
    project,
    profileProject,
    after,
    snapshots: snapshots.map((snapshot) => ({ ...snapshot, devices: snapshotDevices(snapshot, profiles, root) })),
  };
}

/**
 * Own devices with the root disk where it is to be: an own one, unless the profiles bring the same. In another project they
 * may be others than before.
 */
function withRoot(instance: InstanceRecord, devices: DevicesMap, changes: Changes, inherited: DevicesMap): DevicesMap {
  const [name, root] = rootDisk(instance.expandedDevices);
  if (changes.pool !== undefined) return { ...devices, [name]: { ...root, pool: changes.pool } };
  if (changes.project === undefined || rootOf(devices) !== undefined) return devices;
  const other = rootOf(inherited);
  const isSame = other !== undefined && ['pool', 'size', 'size.state'].every((key) => other[key] === root[key]);
  return isSame ? devices : { ...devices, [name]: root };
}

const rootOf = (devices: DevicesMap): Readonly<Record<string, string>> | undefined =>
  Object.values(devices).find((device) => device['type'] === 'disk' && device['path'] === '/' && (device['source'] ?? '') === '');

/** What a snapshot has of its own, and the profiles that its instance has. */
type SnapshotParts = Pick<InstanceSnapshotRecord, 'config' | 'devices'>;
type Profiles = Parameters<typeof expand>[1];

/**
 * A snapshot's own devices with a root disk, which it may have had from a profile that its instance has no more.
 * @param root That of its instance.
 */
export function withRootDisk(snapshot: SnapshotParts, profiles: Profiles, [name, { pool = '' }]: DeviceEntry): DevicesMap {
  if (rootOf(expand(snapshot, profiles).devices) !== undefined) return snapshot.devices;
  const free = snapshot.devices[name] === undefined ? name : `${name}-disk`;
  return { ...snapshot.devices, [free]: { type: 'disk', path: '/', pool } };
}

/**
 * A snapshot's own devices with the root disk in the pool where its copy lies.
 * @param profiles Of the instance that gets the copy.
 * @param root Of that instance.
 */
export function snapshotDevices(snapshot: SnapshotParts, profiles: Profiles, root: DeviceEntry): DevicesMap {
  const devices = withRootDisk(snapshot, profiles, root);
  const pool = root[1]['pool'] ?? '';
  const expanded = Object.entries(expand({ ...snapshot, devices }, profiles).devices);
  // A snapshot may remember devices that make no sense any more.
  const [name, present] = expanded.find(([, device]) => rootOf({ device }) !== undefined) ?? [];
  if (name === undefined || present?.['pool'] === pool) return devices;
  const own = devices[name];
  return { ...devices, [name]: own === undefined ? { type: 'disk', path: '/', pool } : { ...own, pool } };
}
