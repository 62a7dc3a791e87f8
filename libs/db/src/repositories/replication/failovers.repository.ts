/** The transactions that make a copy the instance. See `docs/decisions/0041-replication.md`. */
import { conflict } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isFalse, quote } from '@incus/api/values/go-text.js';
import type { Tx, View } from '../../store/store.js';
import { markedAsDeleted } from '../admission/deleted-volumes.js';
import { holdersOf, namesVolume, volumeDisks } from '../admission/disk-volumes.js';
import { replaceDevices } from '../core/config-rows.js';
import { findInstanceById, type InstanceRecord, setInstanceStateful } from '../instances/instances.repository.js';
import { type FenceRecord, findLeaseMs, takeInstance } from '../cluster/nodes-leases.repository.js';
import { findNodeById } from '../cluster/nodes.repository.js';
import { deleteLeft, describeLeft, insertLeft } from './left-snapshots.js';
import { changeReplica, DIVERGED_MARK, findReplica, insertReplica, type LeftSnapshot, setReplicaOrigin } from './replicas.repository.js';
import {
  borrowedVolumes,
  completeCopies,
  type CompleteCopy,
  copiedPart,
  failoverObstacle,
  isFinal,
  type PlannedVolume,
  type ReplicationPlan,
  volumeObstacle,
} from './replication-plans.js';
import { adoptReplicaKeys, putReplicaKeys } from './replica-keys.js';
import { retakeUpdateSnapshots } from './update-snapshots.js';
import { usesStandIn, withdrawOffers } from './stand-ins.js';
import { findStorageVolume, type StorageVolumeRecord } from '../storage/storage-volume-rows.js';
import { findVolumeSnapshot } from '../storage/storage-volume-snapshots.repository.js';
import { findVolumeById } from '../storage/storage-volumes.repository.js';
import { leaseEndedByMs } from '../cluster/nodes-renewals.repository.js';

export interface FailoverRecord {
  readonly at: string;
  readonly from: string;
  readonly to: string;
  readonly takenAt: string;
  /** An upper limit. */
  readonly lostMs: number;
  readonly dropped: readonly string[];
  /** Empty until the lost member's data is saved. */
  readonly snapshot: string;
  /** Set if the replica was from before a rebuild or a restore, whose keys the instance has lost: the name of its image. */
  readonly earlierImage?: string | undefined;
}

export interface Switch {
  /** Read in the same transaction, before any instance of the group is switched. */
  readonly plan: ReplicationPlan;
  /** The IDs of all instances that the transaction switches to this member. Default: this one alone. */
  readonly group?: readonly number[];
  readonly toNodeId: number;
  readonly at: string;
  /** For the row of the former member, should it have none. */
  readonly key: string;
}

/**
 * Starts a failover: the instance of a fenced member, with its volumes, becomes that of a member with a copy.
 * @throws Fault `conflict` when the member has lifted the fence, or there is no such copy
 */
export async function failOver(tx: Tx, fence: FenceRecord, change: Switch): Promise<FailoverRecord> {
  const { plan } = change;
  takeInstance(tx, fence, plan.instance.id, change.toNodeId);
  const copy = requireCopy(tx, change, failoverObstacle);
  markDisksOfOthers(tx, change);
  if (isFinal(tx, plan, copy) && missingSnapshots(plan, copy).length === 0) {
    turnDirection(tx, change, copy, 'departed');
    return concludeFailover(tx, change, copy, { lostMs: 0, dropped: [] });
  }
  const stoppedByMs = Date.parse(fence.fencedAt) + (findLeaseMs(tx, fence.nodeId) ?? 0);
  const leaseEndMs = leaseEndedByMs(tx, fence.nodeId, Date.parse(copy.takenAt));
  return takeCopy(tx, change, copy, Math.min(stoppedByMs, leaseEndMs, Date.parse(change.at)));
}

/** The same for instances that go together. Each has also lost what the carriers of its volumes have. */
export async function failOverAll(tx: Tx, fence: FenceRecord, changes: readonly Switch[]): Promise<Map<InstanceRecord, FailoverRecord>> {
  const group = changes.map(({ plan }) => plan.instance.id);
  const done = new Map<number, { readonly plan: ReplicationPlan; readonly own: FailoverRecord }>();
  for (const change of changes)
    done.set(change.plan.instance.id, { plan: change.plan, own: await failOver(tx, fence, { ...change, group }) });
  const records = new Map<InstanceRecord, FailoverRecord>();
  for (const [id, { plan, own }] of done) {
    const lostMs = Math.max(own.lostMs, ...plan.shared.map(({ carrierId }) => done.get(carrierId)?.own.lostMs ?? 0));
    if (lostMs > own.lostMs) putFailover(tx, id, { ...own, lostMs });
    records.set(plan.instance, { ...own, lostMs });
  }
  return records;
}

/** A stopped instance that shares a volume loses it to the failover. It does not start again until somebody has decided on that disk. */
function markDisksOfOthers(tx: Tx, { plan: { instance, volumes }, group = [] }: Switch): void {
  for (const volume of volumes.filter(({ type }) => type === 'custom'))
    for (const { id = 0 } of holdersOf(tx, volume)) {
      const other = id === instance.id || group.includes(id) ? undefined : findInstanceById(tx, id);
      if (other !== undefined) replaceDisks(tx, other, [volume], (disk) => (isFalse(disk['attached']) ? disk : markedAsDeleted(disk)));
    }
}

/** What is left of an instance when its member is gone for good. */
export interface Inheritance {
  readonly copy: CompleteCopy;
  /** Custom volumes that the copy lacks, or that have gone with a different instance. */
  readonly missing: readonly PlannedVolume[];
}

/**
 * The copy that has the root volume and most of the others, and of those the newest. Without any, what the instance has left on a
 * former member counts as one.
 * @param groupNodeId The member that the rest of its group goes to. It comes before one with a newer copy.
 * @throws Fault `conflict` when a volume of the same name is in the way of every such copy
 */
export function findInheritance(view: View, plan: ReplicationPlan, groupNodeId?: number): Inheritance | undefined {
  const { instance, volumes } = plan;
  const isLeft = ({ id }: PlannedVolume): boolean => findVolumeById(view, id)?.nodeId === instance.nodeId;
  const ofRoot = (replicas: ReplicationPlan['replicas']): CompleteCopy[] =>
    completeCopies({ ...plan, replicas, volumes: volumes.slice(0, 1) });
  const copies = ofRoot(plan.replicas);
  const candidates = (copies.length > 0 ? copies : ofRoot(leftVolumes(plan)))
    .map((copy) => {
      const has = (volume: PlannedVolume): boolean => copy.volumes.some(({ id, pool }) => id === volume.id && pool === volume.pool);
      const custom = volumes.slice(1);
      const missing = custom.filter((volume) => !has(volume) || !isLeft(volume));
      const clash = custom.find((one) => !missing.includes(one) && findStorageVolume(view, { ...one, nodeId: copy.nodeId }) !== undefined);
      return { copy, missing, clash };
    })
    .sort((a, b) => a.missing.length - b.missing.length || Number(b.copy.nodeId === groupNodeId) - Number(a.copy.nodeId === groupNodeId));
  const best = candidates.find(({ clash }) => clash === undefined) ?? candidates[0];
  if (best?.clash === undefined) return best;
  throw conflict(
    `Instance ${quote(instance.name)} in project ${quote(instance.project)} cannot go to its replica on ${quote(findNodeById(view, best.copy.nodeId)?.name ?? '')}, which has a volume ${quote(best.clash.name)} of its own in pool ${quote(best.clash.pool)}. Rename that volume`,
  );
}

/** The rows of former members, as they will be when their volumes have become trees. */
const leftVolumes = ({ replicas }: ReplicationPlan): CompleteCopy[] =>
  replicas
    .filter(({ state }) => state === 'departed' || state === 'diverged')
    .map((row) => ({
      ...row,
      state: 'copy',
      takenAt: row.takenAt ?? row.since,
      mark: row.state === 'diverged' ? DIVERGED_MARK : row.mark,
    }));

/**
 * For a member that the same transaction removes from the cluster. No fence is needed, because nothing starts the instance. It loses the
 * disks of the missing volumes.
 */
export async function inheritCopy(tx: Tx, given: Omit<Switch, 'toNodeId'>, { copy, missing }: Inheritance): Promise<FailoverRecord> {
  const { instance } = given.plan;
  const volumes = given.plan.volumes.filter((volume) => !missing.includes(volume));
  const change = { ...given, plan: { ...given.plan, volumes }, toNodeId: copy.nodeId };
  if (missing.length > 0) replaceDisks(tx, instance, missing, () => ({ type: 'none' }));
  tx.run('DELETE FROM instances_moves WHERE instance_id = ?', instance.id);
  tx.run('UPDATE instances SET node_id = ? WHERE id = ?', change.toNodeId, instance.id);
  tx.run('UPDATE storage_volumes SET node_id = ? WHERE id = ?', change.toNodeId, volumes[0]?.id ?? null);
  const failover = await takeCopy(tx, change, copy, Date.parse(change.at));
  const inherited = findInstanceById(tx, instance.id) ?? instance;
  // What the instance has left on a former member includes the snapshots that its copy lacked then.
  for (const volume of copy.volumes.filter((one) => volumes.some(({ id }) => id === one.id)))
    for (const { id, name, left } of volume.snapshots)
      if (left !== undefined)
        await insertLeft(tx, inherited, left, findVolumeSnapshot(tx, volume.id, name) === undefined ? name : `${name}-${id}`, id);
  return failover;
}

/** Call when all copies are inherited. The instance loses the disks of the volumes that their carriers did not bring to its member. */
export function dropUnreachedVolumes(tx: Tx, plan: ReplicationPlan): StorageVolumeRecord[] {
  const instance = findInstanceById(tx, plan.instance.id) ?? plan.instance;
  const lost = borrowedVolumes(plan).flatMap(({ volume }) => (findVolumeById(tx, volume.id)?.nodeId === instance.nodeId ? [] : volume));
  if (lost.length > 0) replaceDisks(tx, instance, lost, () => ({ type: 'none' }));
  return lost;
}

/** A device of the instance itself takes the place of each disk of these volumes, because a profile may have the disk as well. */
export function replaceDisks(
  tx: Tx,
  instance: InstanceRecord,
  volumes: readonly StorageVolumeRecord[],
  replace: (disk: ConfigMap) => ConfigMap,
): void {
  const { id, devices, expandedDevices } = instance;
  const masks = volumeDisks(expandedDevices)
    .filter(([, disk]) => volumes.some((volume) => namesVolume(disk, volume)))
    .map(([name, disk]) => [name, replace(disk)] as const);
  const owner = { prefix: 'instances', owner: 'instance_id', deviceColumn: 'instance_device_id', id } as const;
  replaceDevices(tx, owner, { ...devices, ...Object.fromEntries(masks) });
}

/**
 * The part of a move that concerns the copy and the custom volumes. `commitMove` follows.
 * @param mark The state that was sent after the instance had stopped.
 * @throws Fault `conflict` when the copy is not exactly the instance
 */
export function handOverCopy(tx: Tx, change: Switch, mark: string): void {
  const copy = requireCopy(tx, change, volumeObstacle);
  if (copy.mark !== mark || usesStandIn(copy) || missingSnapshots(change.plan, copy).length > 0)
    throw conflict('The instance was changed during its move');
  turnDirection(tx, change, copy, 'departed');
}

async function takeCopy(tx: Tx, change: Switch, copy: CompleteCopy, stoppedByMs: number): Promise<FailoverRecord> {
  const { instance } = change.plan;
  const missing = missingSnapshots(change.plan, copy);
  const left = new Map(missing.map(({ volume, id, name }) => [id, describeLeft(tx, instance, volume, name)]));
  for (const [id, snapshot] of left) if (snapshot !== undefined) await deleteLeft(tx, id, snapshot);
  // A saved state may be newer than the disk of the copy.
  if (instance.stateful) await setInstanceStateful(tx, instance.id, false);
  turnDirection(tx, change, copy, 'diverged', left);
  await retakeUpdateSnapshots(
    tx,
    instance.id,
    copy.id,
    [...left.values()].filter((snapshot) => snapshot !== undefined),
  );
  const dropped = missing.map(({ volume, name }) => `${volume.name}/${name}`);
  return concludeFailover(tx, change, copy, { lostMs: Math.max(0, stoppedByMs - Date.parse(copy.takenAt)), dropped });
}

/** The last part of every failover. */
function concludeFailover(
  tx: Tx,
  { plan, at }: Switch,
  copy: CompleteCopy,
  loss: Pick<FailoverRecord, 'lostMs' | 'dropped'>,
): FailoverRecord {
  const to = findNodeById(tx, copy.nodeId)?.name ?? '';
  const earlierImage = adoptReplicaKeys(tx, plan.instance.id, copy.id);
  const failover = { at, from: plan.instance.location, to, takenAt: copy.takenAt, snapshot: '', earlierImage, ...loss };
  putFailover(tx, plan.instance.id, failover);
  return failover;
}

function requireCopy(view: View, { plan, toNodeId, group = [] }: Switch, obstacleOf: typeof volumeObstacle): CompleteCopy {
  const copy = completeCopies(plan).find(({ nodeId }) => nodeId === toNodeId);
  if (copy === undefined) throw conflict('The member has no complete replica of the instance');
  const obstacle = obstacleOf(view, plan, toNodeId, group);
  if (obstacle !== undefined) throw conflict(obstacle);
  return copy;
}

const missingSnapshots = ({ volumes }: ReplicationPlan, copy: CompleteCopy) =>
  volumes.flatMap((volume) => {
    const copied = new Set(copy.volumes.find(({ id }) => id === volume.id)?.snapshots.map(({ id }) => id));
    return volume.snapshots.filter(({ id }) => !copied.has(id)).map((snapshot) => ({ ...snapshot, volume }));
  });

/** @param left By ID, the snapshots that only the former member has. */
function turnDirection(
  tx: Tx,
  { plan, key, at: since }: Switch,
  copy: CompleteCopy,
  state: 'departed' | 'diverged',
  left?: ReadonlyMap<number, LeftSnapshot | undefined>,
): void {
  const { id: instanceId, nodeId } = plan.instance;
  for (const { id } of plan.volumes.filter(({ type }) => type === 'custom'))
    tx.run('UPDATE storage_volumes SET node_id = ? WHERE id = ?', copy.nodeId, id);
  const taken = copy.volumes.filter(({ id }) => plan.volumes.some((volume) => volume.id === id));
  const isLeft = findReplica(tx, instanceId, copy.nodeId)?.state !== 'copy';
  changeReplica(tx, copy, { state: 'promoting', since, ...(isLeft ? { mark: copy.mark, takenAt: undefined } : { volumes: taken }) });
  withdrawOffers(tx, copy.nodeId, taken);
  if (findReplica(tx, instanceId, nodeId) === undefined) insertReplica(tx, { instanceId, nodeId, key, since });
  if (!plan.isListed) setReplicaOrigin(tx, instanceId, nodeId);
  const [former, takenAt] = [findReplica(tx, instanceId, nodeId), state === 'departed' ? copy.takenAt : undefined];
  const volumes = plan.volumes.map((volume) => ({
    ...copiedPart(volume),
    snapshots: volume.snapshots.map((snapshot) => ({ ...snapshot, left: left?.get(snapshot.id) })),
    settledMs: Date.parse(copy.takenAt),
  }));
  if (former === undefined) return;
  changeReplica(tx, former, { state, since, takenAt, volumes, mark: copy.mark });
  putReplicaKeys(tx, former.id, plan.instance.config);
}

type FailoverRow = Omit<FailoverRecord, 'dropped' | 'earlierImage'> & { readonly dropped: string; readonly earlierImage: string | null };

export function findFailover(view: View, instanceId: number): FailoverRecord | undefined {
  const row = view.get<FailoverRow>(
    `SELECT failed_over_at AS at, from_member AS "from", to_member AS "to", taken_at AS takenAt, lost_ms AS lostMs, dropped, snapshot,
       earlier_image AS earlierImage
     FROM instances_failovers WHERE instance_id = ?`,
    instanceId,
  );
  return row === undefined
    ? undefined
    : { ...row, dropped: JSON.parse(row.dropped) as string[], earlierImage: row.earlierImage ?? undefined };
}

export function putFailover(tx: Tx, instanceId: number, failover: FailoverRecord): void {
  const { at, from, to, takenAt, lostMs, dropped, snapshot, earlierImage } = failover;
  tx.run('DELETE FROM instances_failovers WHERE instance_id = ?', instanceId);
  tx.run(
    `INSERT INTO instances_failovers (id, instance_id, failed_over_at, from_member, to_member, taken_at, lost_ms, dropped, snapshot)
     VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)`,
    ...[tx.nextId('instances_failovers'), instanceId, at, from, to, takenAt, lostMs, JSON.stringify(dropped), snapshot],
  );
  if (earlierImage !== undefined)
    tx.run('UPDATE instances_failovers SET earlier_image = ? WHERE instance_id = ?', earlierImage, instanceId);
}
