import { conflict } from '@incus/base/fault.js';
import { parseVersioned } from '@incus/base/stored-formats.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import type { Tx, View } from '../../store/store.js';
import type { StorageVolumeRecord } from '../storage/storage-volume-rows.js';
import { refuseWitness } from '../cluster/witnesses.js';

/**
 * - `copy`: the member keeps a copy, or is the instance's own member.
 * - `promoting`: the instance has just become this member's, and its copy is not yet its volumes. See also {@link isTakingBack}.
 * - `departed`: the instance has moved away, and its former volumes are not yet a copy.
 * - `diverged`: the instance was taken from this member, whose volumes have data that the instance lacks.
 */
export type ReplicaState = 'copy' | 'promoting' | 'departed' | 'diverged';

/** Names what a member had when it was lost. */
export const DIVERGED_MARK = 'diverged';

interface SnapshotRow {
  readonly name: string;
  readonly description: string;
  readonly createdAt: string;
  readonly expiresAt: string | undefined;
  readonly config: ConfigMap;
}

/** The rows of a snapshot that only a lost member has: see `left-snapshots.ts`. */
export interface LeftSnapshot {
  readonly ofVolume: SnapshotRow & { readonly volumeId: number };
  readonly ofInstance?:
    | (SnapshotRow & { readonly instanceId: number; readonly stateful: boolean; readonly devices: DevicesMap })
    | undefined;
  /** By device name, the IDs of the volumes that its disks reached. */
  readonly disks: Readonly<Record<string, number>>;
}

interface CopiedSnapshot {
  readonly id: number;
  readonly name: string;
  readonly left?: LeftSnapshot | undefined;
  /** It has no tree, and the promotion takes it: see `update-snapshots.ts`. */
  readonly isRetaken?: boolean;
}

export interface CopiedVolume extends Pick<StorageVolumeRecord, 'id' | 'pool' | 'project' | 'name' | 'type' | 'contentType'> {
  /** Rows of `storage_volumes_snapshots`, oldest first. */
  readonly snapshots: readonly CopiedSnapshot[];
  /** The copy has every change that was made to a file before this time, by the source's clock. */
  readonly settledMs?: number | undefined;
  /** Names its trees if they are those of a former carrier. Only a `promoting` row stores this. */
  readonly from?: Pick<ReplicaRecord, 'key' | 'mark'>;
}

/** What one member holds for the replication of one instance. The instance's own member has such a row, too. */
export interface ReplicaRecord {
  readonly id: number;
  /** Undefined, or of no instance: the member removes its files, and then this row. But see {@link isRemnant}. */
  readonly instanceId: number | undefined;
  readonly nodeId: number;
  /** Part of the names of the member's trees. Only trees with the key of a row are ever removed. */
  readonly key: string;
  /** Raised by every change of the content. Raising it alone calls off a commit whose outcome is unknown. */
  readonly serial: number;
  readonly state: ReplicaState;
  /** When the row was created or last changed its role. */
  readonly since: string;
  /** The instance was here without being listed in `replication.members`. It is copied back here while it is on a listed member. */
  readonly isOrigin: boolean;
  /** Names the state that the copy has. Empty: none. */
  readonly mark: string;
  /** The instant that the copy shows. Undefined: there is no complete replica. */
  readonly takenAt: string | undefined;
  readonly volumes: readonly CopiedVolume[];
  readonly sentBytes: number;
  readonly durationMs: number;
  readonly error: string;
}

interface Row extends Omit<ReplicaRecord, 'instanceId' | 'isOrigin' | 'takenAt' | 'volumes'> {
  readonly instanceId: number | null;
  readonly isOrigin: number;
  readonly takenAt: string | null;
  readonly volumes: string;
}

const SELECT = `SELECT id, instance_id AS instanceId, node_id AS nodeId, key, serial, state, since, is_origin AS isOrigin, mark,
  taken_at AS takenAt, volumes, sent_bytes AS sentBytes, duration_ms AS durationMs, error FROM replicas`;

function select(view: View, where: string, ...values: (number | string)[]): ReplicaRecord[] {
  return view.all<Row>(`${SELECT} WHERE ${where} ORDER BY id`, ...values).map((row) => ({
    ...row,
    instanceId: row.instanceId ?? undefined,
    isOrigin: row.isOrigin === 1,
    takenAt: row.takenAt ?? undefined,
    // Version 1 is a bare list. A later one is an object with the field `format`.
    volumes: parseVersioned('replica', row.volumes, `Replica "${row.key}"`) as CopiedVolume[],
  }));
}

export const replicasOf = (view: View, instanceId: number): ReplicaRecord[] => select(view, 'instance_id = ?', instanceId);
export const replicasOn = (view: View, nodeId: number): ReplicaRecord[] => select(view, 'node_id = ?', nodeId);
/** The rows of a member that may list a volume: the others lack the digits of its ID. */
export const replicasThatMayHold = (view: View, nodeId: number, volumeId: number): ReplicaRecord[] =>
  select(view, 'node_id = ? AND instr(volumes, ?) > 0', nodeId, String(volumeId));
export const findReplicaById = (view: View, id: number): ReplicaRecord | undefined => select(view, 'id = ?', id)[0];
export const findReplica = (view: View, instanceId: number, nodeId: number): ReplicaRecord | undefined =>
  select(view, 'instance_id = ? AND node_id = ?', instanceId, nodeId)[0];

/** The instances of a member of which a different member has received a replica. No other instance can fail over to one. */
export function idsWithCopies(view: View, nodeId: number): number[] {
  const copies = "SELECT 1 FROM replicas WHERE instance_id = i.id AND node_id <> i.node_id AND state = 'copy' AND taken_at IS NOT NULL";
  return view
    .all<{ id: number }>(`SELECT id FROM instances i WHERE node_id = ? AND EXISTS (${copies}) ORDER BY id`, nodeId)
    .map(({ id }) => id);
}

export const replicaIdsOn = (view: View, nodeId: number): number[] =>
  view.all<{ id: number }>('SELECT id FROM replicas WHERE node_id = ?', nodeId).map(({ id }) => id);

const IS_TRANSITIONAL = "(state <> 'copy' OR NOT EXISTS (SELECT 1 FROM instances i WHERE i.id = replicas.instance_id))";

/** The rows that wait for work of their member. It reads all rows of the member. */
export const transitionalReplicasOn = (view: View, nodeId: number): ReplicaRecord[] =>
  select(view, `node_id = ? AND ${IS_TRANSITIONAL}`, nodeId);

/** Those of them that have one of these IDs. */
export const transitionalAmong = (view: View, nodeId: number, ids: readonly number[]): ReplicaRecord[] =>
  select(view, `id IN (SELECT value FROM json_each(?)) AND +node_id = ? AND ${IS_TRANSITIONAL}`, JSON.stringify(ids), nodeId);

/** Those of {@link transitionalReplicasOn} that are not in the state `copy`. It reads no other row. */
export const changingReplicasOn = (view: View, nodeId: number): ReplicaRecord[] => select(view, "node_id = ? AND state <> 'copy'", nodeId);

/** The rows in the state `copy` that name no instance, such as remnants. It reads no other row. */
export const ownerlessCopiesOn = (view: View, nodeId: number): ReplicaRecord[] =>
  select(view, "instance_id IS NULL AND +node_id = ? AND state = 'copy'", nodeId);

/**
 * A remnant has the volumes that a replica has dropped, until their next carrier has sent them. It has the key and the mark of that
 * replica, whose row still owns the trees.
 */
export const isRemnant = ({ instanceId, takenAt }: ReplicaRecord): boolean => instanceId === undefined && takenAt !== undefined;

/** The volumes of a replica that a different instance could fail over with. */
export const passableVolumes = ({ state, takenAt, volumes }: ReplicaRecord): CopiedVolume[] =>
  state === 'copy' && takenAt !== undefined
    ? volumes.filter(({ type, contentType }) => type === 'custom' && contentType === 'filesystem')
    : [];

/** The rows of members that have data in the pool which is not yet saved after a failover. */
export const divergedReplicasIn = (view: View, pool: string): ReplicaRecord[] =>
  select(view, "state = 'diverged'").filter(({ volumes }) => volumes.some((volume) => volume.pool === pool));

/** The instance has fallen back to the volumes that it had left on this member, and those may not all be replica trees yet. */
export const isTakingBack = ({ state, takenAt }: ReplicaRecord): boolean => state === 'promoting' && takenAt === undefined;

/** Whether these volumes, which the instance has left on the member, are replication's to deal with. */
export const isLeftToReplication = (
  view: View,
  nodeId: number,
  volume: Pick<CopiedVolume, 'pool' | 'project' | 'name' | 'type'>,
): boolean =>
  select(view, "node_id = ? AND state <> 'copy'", nodeId)
    .filter((row) => row.state !== 'promoting' || isTakingBack(row))
    .flatMap(({ volumes }) => volumes)
    .some(
      ({ pool, project, name, type }) => pool === volume.pool && project === volume.project && name === volume.name && type === volume.type,
    );

/** @param key 16 random hexadecimal digits. */
export function insertReplica(tx: Tx, { instanceId, nodeId, key, since }: NewReplica): void {
  refuseWitness(tx, nodeId, 'replicas of instances');
  tx.run(
    `INSERT INTO replicas (id, instance_id, node_id, key, serial, state, since, is_origin, mark, taken_at, volumes, sent_bytes, duration_ms, error)
     VALUES (?, ?, ?, ?, 0, 'copy', ?, 0, '', NULL, '[]', 0, 0, '')`,
    ...[tx.nextId('replicas'), instanceId, nodeId, key, since],
  );
}

export interface NewReplica extends Pick<ReplicaRecord, 'nodeId' | 'key' | 'since'> {
  readonly instanceId: number;
}

export const NO_COPY = { mark: '', takenAt: undefined, volumes: [] } as const satisfies Partial<ReplicaRecord>;

function insertRemnant(tx: Tx, { nodeId, key, since, mark, takenAt }: ReplicaRecord, volumes: readonly CopiedVolume[]): void {
  tx.run(
    `INSERT INTO replicas (id, instance_id, node_id, key, serial, state, since, is_origin, mark, taken_at, volumes, sent_bytes, duration_ms, error)
     VALUES (?, NULL, ?, ?, 0, 'copy', ?, 0, ?, ?, ?, 0, 0, '')`,
    ...[tx.nextId('replicas'), nodeId, key, since, mark, takenAt ?? null, JSON.stringify(volumes)],
  );
}

/** @throws Fault `conflict` when the content of the row has changed since `before` was read */
export function changeReplica(tx: Tx, before: Pick<ReplicaRecord, 'id' | 'serial'>, changes: Partial<ReplicaRecord>): void {
  const now = findReplicaById(tx, before.id);
  if (now?.serial !== before.serial) throw conflict('The replica was changed by a different operation');
  const { instanceId, state, since, mark, takenAt, volumes, sentBytes, durationMs } = { ...now, ...changes };
  const dropped = passableVolumes(now).filter(({ id }) => !volumes.some((volume) => volume.id === id));
  if (dropped.length > 0) insertRemnant(tx, now, dropped);
  tx.run(
    `UPDATE replicas SET serial = serial + 1, instance_id = ?, state = ?, since = ?, mark = ?, taken_at = ?, volumes = ?, sent_bytes = ?,
     duration_ms = ?, error = '' WHERE id = ?`,
    ...[instanceId ?? null, state, since, mark, takenAt ?? null, JSON.stringify(volumes), sentBytes, durationMs, before.id],
  );
}

/**
 * Makes a new state the copy. A failover changes the instance's member, so a state that a lost member still sends is refused.
 * @throws Fault `conflict`
 */
export function commitCopy(
  tx: Tx,
  before: Pick<ReplicaRecord, 'id' | 'serial' | 'instanceId'>,
  sourceId: number,
  copy: Pick<ReplicaRecord, 'mark' | 'takenAt' | 'volumes' | 'sentBytes' | 'durationMs'>,
): void {
  if (tx.get('SELECT 1 FROM instances WHERE id = ? AND node_id = ?', before.instanceId ?? null, sourceId) === undefined)
    throw conflict('The instance is on another member');
  changeReplica(tx, before, copy);
}

/** The volumes were still as in the copy with this mark at that time. */
export type CopyConfirmation = Pick<ReplicaRecord, 'id' | 'mark'> & { readonly takenAt: string };

/** Confirms all copies of a group, or none if one has changed since. The serials stay, because the content does. */
export function confirmCopies(tx: Tx, group: readonly CopyConfirmation[]): void {
  const isAsChecked = ({ id, mark }: CopyConfirmation): boolean =>
    tx.get("SELECT 1 FROM replicas WHERE id = ? AND mark = ? AND state = 'copy' AND error = '' AND taken_at IS NOT NULL", id, mark) !==
    undefined;
  if (group.every(isAsChecked)) for (const { id, takenAt } of group) tx.run('UPDATE replicas SET taken_at = ? WHERE id = ?', takenAt, id);
}

/** No commit that the member has begun for this row so far can succeed after this. */
export const callOffCommits = (tx: Tx, nodeId: number, id: number): void =>
  void tx.run('UPDATE replicas SET serial = serial + 1 WHERE id = ? AND node_id = ?', id, nodeId);

export const setReplicaError = (tx: Tx, id: number, error: string): void =>
  void tx.run('UPDATE replicas SET error = ? WHERE id = ?', error, id);

export const setReplicaOrigin = (tx: Tx, instanceId: number, nodeId: number): void =>
  void tx.run(
    'UPDATE replicas SET is_origin = (node_id = ?) WHERE instance_id = ? AND is_origin <> (node_id = ?)',
    nodeId,
    instanceId,
    nodeId,
  );

export const deleteReplica = (tx: Tx, id: number): void => void tx.run('DELETE FROM replicas WHERE id = ?', id);
