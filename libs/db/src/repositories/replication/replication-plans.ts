/** What is to be copied where, by the configuration of an instance. */
import { selectServicesWith } from '../stacks/stack-policy.repository.js';
import { REPLICATION_MEMBERS } from '@incus/api/instances/replication.js';
import { replicationEntries, replicationIntervalMs } from '@incus/api/instances/replication-config.js';
import { isFalse, quote } from '@incus/api/values/go-text.js';
import { sharedFact } from '../../store/shared-facts.js';
import type { View } from '../../store/store.js';
import { unknownEntry } from '../admission/replication-rules.js';
import { DiskVolumes, holdersOf, volumeDisks } from '../admission/disk-volumes.js';
import { volumeNameOf } from '@incus/api/devices/disk-source.js';
import { findInstanceById, type InstanceRecord } from '../instances/instances.repository.js';
import type { NodeRecord } from '../cluster/nodes.repository.js';
import { findFinalMarks } from '../cluster/nodes-shutdowns.repository.js';
import { effectiveProject } from '../projects/projects.repository.js';
import { type CopiedVolume, type ReplicaRecord, replicasOf } from './replicas.repository.js';
import { findStoragePool, type StoragePoolRecord } from '../storage/storage-pools.repository.js';
import { findStorageVolume, type StorageVolumeRecord } from '../storage/storage-volume-rows.js';
import { listVolumeSnapshots } from '../storage/storage-volume-snapshots.repository.js';
import { sharedDriverOf } from '../storage/remote-volumes.js';
import { findSharedVolume, hasLocalRoot, type SharedVolume } from './shared-volumes.js';
import { findStandIns, hasVolume, type StandIn, usesStandIn } from './stand-ins.js';
import { wantedTargets } from './replication-targets.js';

/** Only the storage drivers know this. */
export type IsSharedPool = (pool: StoragePoolRecord) => boolean;

export type PlannedVolume = StorageVolumeRecord & CopiedVolume;

export interface ReplicationPlan {
  readonly instance: InstanceRecord;
  /** The root volume, then the local custom volumes that its copy carries. Empty: the root volume is on a shared pool, and needs no copy. */
  readonly volumes: readonly PlannedVolume[];
  /** Its local volumes that other instances use too, whichever copy carries them. */
  readonly shared: readonly SharedVolume[];
  /** The members that are to have a copy. */
  readonly targets: readonly NodeRecord[];
  /** Whether the instance's own member is among those that `replication.members` names. */
  readonly isListed: boolean;
  /** An entry of `replication.members` that names nothing. */
  readonly unknown: string | undefined;
  readonly replicas: readonly ReplicaRecord[];
  readonly standIns: readonly StandIn[];
}

/** Instances that have `replication.members`, of their own, from their stack or from a profile, or that still have copies. */
export const replicatedInstances = (view: View, nodeId?: number): InstanceRecord[] =>
  replicatedIds(view, nodeId).flatMap((id) => findInstanceById(view, id) ?? []);

/** The IDs of {@link replicatedInstances}, in ascending order. @param project Undefined: of all projects. */
export function replicatedIds(view: View, nodeId?: number, project?: string): number[] {
  const ofMember = nodeId === undefined ? '' : 'node_id = ? AND';
  const ofProject = project === undefined ? '' : 'project_id = (SELECT id FROM projects WHERE name = ?) AND';
  const rows = view.all<{ id: number }>(
    `SELECT id FROM instances i WHERE ${ofMember} ${ofProject} (EXISTS (SELECT 1 FROM replicas WHERE instance_id = i.id)
       OR EXISTS (SELECT 1 FROM instances_config WHERE instance_id = i.id AND key = ?)
       OR EXISTS (SELECT 1 FROM instances_profiles u JOIN profiles_config c USING (profile_id) WHERE u.instance_id = i.id AND c.key = ?)
       OR EXISTS (${selectServicesWith(`key = '${REPLICATION_MEMBERS}'`, 'i.id')}))
     ORDER BY id`,
    ...[nodeId, project, REPLICATION_MEMBERS, REPLICATION_MEMBERS].filter((param) => param !== undefined),
  );
  return rows.map(({ id }) => id);
}

/** Whether it is one of {@link replicatedInstances}. */
export const isReplicated = (view: View, { id, expandedConfig }: InstanceRecord): boolean =>
  expandedConfig[REPLICATION_MEMBERS] !== undefined || replicasOf(view, id).length > 0;

const unknownOf = sharedFact((view: View, ...entries: string[]) => unknownEntry(view, entries));
const poolOn = sharedFact(findStoragePool);

export function planReplication(view: View, instance: InstanceRecord, isShared: IsSharedPool): ReplicationPlan {
  const entries = replicationEntries(instance.expandedConfig);
  const local = localVolumes(view, instance, isShared);
  const shared = local.flatMap((volume) => findSharedVolume(view, volume) ?? []);
  const volumes = local.filter(({ id }) => !shared.some(({ volume, carrierId }) => volume.id === id && carrierId !== instance.id));
  const replicas = replicasOf(view, instance.id);
  const { wanted, isListed } = wantedTargets(view, instance, replicas);
  return {
    instance,
    volumes,
    shared,
    targets: volumes.length === 0 ? [] : wanted,
    isListed,
    unknown: unknownOf(view, ...entries),
    replicas,
    standIns: replicas.flatMap((replica) => findStandIns(view, replica, volumes.slice(1))),
  };
}

function localVolumes(
  view: View,
  { project, name, type, nodeId, expandedDevices }: InstanceRecord,
  isShared: IsSharedPool,
): PlannedVolume[] {
  const isLocal = ({ pool }: StorageVolumeRecord): boolean => {
    const found = poolOn(view, nodeId, pool);
    return found !== undefined && !isShared(found);
  };
  const rootDisk = Object.values(expandedDevices).find(
    (device) => device['type'] === 'disk' && device['path'] === '/' && !device['source'],
  );
  const root = findStorageVolume(view, { pool: rootDisk?.['pool'] ?? '', project, name, type, nodeId });
  if (root === undefined || !isLocal(root)) return [];
  const custom = volumeDisks(expandedDevices).flatMap(([, disk]) => {
    const key = { pool: disk['pool'] ?? '', project: effectiveProject(view, project, 'storage.volumes'), name: volumeNameOf(disk) };
    return findStorageVolume(view, { ...key, type: 'custom', nodeId }) ?? [];
  });
  const distinct = [...new Map(custom.filter(isLocal).map((volume) => [volume.id, volume])).values()].sort((a, b) => a.id - b.id);
  return [root, ...distinct].map((volume) => ({
    ...volume,
    snapshots: listVolumeSnapshots(view, volume.id).map((snapshot) => ({ id: snapshot.id, name: snapshot.name })),
  }));
}

/** The part of a volume's row that a replica records. */
export const copiedPart = ({ id, pool, project, name, type, contentType, snapshots }: CopiedVolume): CopiedVolume => ({
  ...{ id, pool, project, name, type, contentType, snapshots },
});

/** The shared volumes that are in the instance's own copy. */
export const carriedVolumes = ({ instance, shared }: ReplicationPlan): SharedVolume[] =>
  shared.filter(({ carrierId }) => carrierId === instance.id);

/** The shared volumes that are in the copy of a different instance. */
export const borrowedVolumes = ({ instance, shared }: ReplicationPlan): SharedVolume[] =>
  shared.filter(({ carrierId }) => carrierId !== instance.id);

/** The IDs of the instances that can write to what its copy holds, in ascending order. */
export function writersOf(plan: ReplicationPlan): number[] {
  const others = carriedVolumes(plan).flatMap(({ users }) => users.map(({ id }) => id));
  return [...new Set([plan.instance.id, ...others])].sort((a, b) => a - b);
}

/** The shortest interval of the instances that need its copy. */
export function updateIntervalMs(plan: ReplicationPlan): number {
  const others = carriedVolumes(plan).flatMap(({ users }) => users.flatMap(({ intervalMs }) => intervalMs ?? []));
  return Math.min(replicationIntervalMs(plan.instance.expandedConfig), ...others);
}

const replicatedSharers = (shared: SharedVolume | undefined): number[] =>
  shared?.users.flatMap(({ id, intervalMs }) => (intervalMs === undefined ? [] : id)) ?? [];

/** No move and no failover takes a local volume along with a root volume that is on a shared pool. @returns Why it must stay. */
export function sharedRootObstacle(view: View, instance: InstanceRecord): string | undefined {
  if (hasLocalRoot(view, instance)) return undefined;
  const volumes = new DiskVolumes(view);
  const local = volumeDisks(instance.expandedDevices)
    .flatMap(([, disk]) => (isFalse(disk['attached']) ? [] : (volumes.of(instance, disk) ?? [])))
    .find(({ pool }) => sharedDriverOf(view, pool) === undefined);
  return (
    local &&
    `Volume ${quote(local.name)} is in the local pool ${quote(local.pool)}, and cannot follow a root disk in a shared pool. Move the volume to a shared pool, or the root disk to a local one`
  );
}

/**
 * Why the instance's volumes could not move with it to a member.
 * @param nodeId Undefined: to any member. @param group The IDs of the instances that go in the same transaction.
 */
export const volumeObstacle = (view: View, plan: ReplicationPlan, nodeId?: number, group: readonly number[] = []): string | undefined =>
  obstacleOf(view, plan, nodeId, group, 'move');

/**
 * The same for a failover, which takes a volume from a stopped instance. That one cannot start while its member is cut off.
 * @param group Default: for each volume with a carrier, its replicated users.
 */
export const failoverObstacle = (view: View, plan: ReplicationPlan, nodeId?: number, group?: readonly number[]): string | undefined =>
  obstacleOf(view, plan, nodeId, group, 'failover');

type Named = Pick<InstanceRecord, 'project' | 'name'>;

/** The other instance may be in a project that the reader must not see. */
export const shownTo = (reader: Named, other: Named): string =>
  other.project === reader.project ? `instance ${quote(other.name)}` : 'an instance of a different project';

/** Whether the failover of a different instance would take a volume from this one while it is stopped. */
export const sharesReplicatedVolume = (view: View, instance: InstanceRecord): boolean =>
  volumeDisks(instance.expandedDevices).some(([, disk]) => {
    const volume = new DiskVolumes(view).of(instance, disk);
    return volume !== undefined && holdersOf(view, volume).some(({ id = 0 }) => id !== instance.id && replicasOf(view, id).length > 0);
  });

function obstacleOf(
  view: View,
  plan: ReplicationPlan,
  nodeId: number | undefined,
  group: readonly number[] | undefined,
  action: 'move' | 'failover',
): string | undefined {
  const { instance } = plan;
  for (const volume of [...plan.volumes.slice(1), ...borrowedVolumes(plan).map((one) => one.volume)]) {
    const shared = plan.shared.find((one) => one.volume.id === volume.id);
    const carrierId = shared?.carrierId;
    const other = holdersOf(view, volume).find(({ id = 0, config }) => {
      if (id === instance.id) return false;
      // Without a carrier, two copies would each bring the volume.
      if ((group ?? replicatedSharers(shared)).includes(id)) return carrierId === undefined;
      return action === 'move' || id === carrierId || config['volatile.last_state.power'] === 'RUNNING';
    });
    const remedy = action === 'failover' && carrierId !== undefined ? 'Replicate both to one member, or detach it' : 'Detach it';
    if (other !== undefined)
      return `Volume ${quote(volume.name)} is also attached to ${shownTo(instance, other)}, which a ${action} would take it from. ${remedy} from one of them`;
    const namesake = nodeId === undefined ? undefined : findStorageVolume(view, { ...volume, nodeId });
    if (namesake !== undefined && namesake.id !== volume.id)
      return `The member has a volume ${quote(volume.name)} of its own in pool ${quote(volume.pool)}. Rename one of them`;
  }
  return undefined;
}

/** Whether the instance's member was shut down in good order, and this copy has all that it wrote. */
export const isFinal = (view: View, { instance }: ReplicationPlan, copy: ReplicaRecord): boolean =>
  !usesStandIn(copy) && findFinalMarks(view, instance.nodeId)?.includes(copy.mark) === true;

export type CompleteCopy = ReplicaRecord & { readonly takenAt: string };

/** The copies from which the instance could start, newest first. Each includes its stand-ins, and is as old as the oldest of them. */
export function completeCopies({ instance, volumes, replicas, standIns }: ReplicationPlan): CompleteCopy[] {
  return replicas
    .filter((copy): copy is CompleteCopy => copy.takenAt !== undefined && copy.state === 'copy' && copy.nodeId !== instance.nodeId)
    .map((copy) => standIns.filter(({ replicaId }) => replicaId === copy.id).reduce(withStandIn, copy))
    .filter((copy) => volumes.length > 0 && volumes.every((volume) => hasVolume(copy, volume)))
    .sort((a, b) => Date.parse(b.takenAt) - Date.parse(a.takenAt));
}

const withStandIn = (copy: CompleteCopy, { volume, takenAt }: StandIn): CompleteCopy => ({
  ...copy,
  volumes: [...copy.volumes.filter(({ id }) => id !== volume.id), volume],
  takenAt: Date.parse(takenAt) < Date.parse(copy.takenAt) ? takenAt : copy.takenAt,
});

/** Those that need no stand-in, so that an update only has to send differences. */
export const fullySentCopies = (plan: ReplicationPlan): CompleteCopy[] => completeCopies(plan).filter((copy) => !usesStandIn(copy));
