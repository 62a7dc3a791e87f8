/**
 * While a move keeps the disk of a snapshot apart from its volume, `snapshots_absent_volumes` has the ID of that volume. The two can then
 * meet again, and no other volume of that name takes its place. See docs/decisions/0058-old-configuration.md.
 */
import type { DevicesMap } from '@incus/api/values/config-map.js';
import type { CapturedChange } from '../../store/capture.js';
import type { CommitCheck, Tx, View } from '../../store/store.types.js';
import { unmarked } from '../admission/deleted-volumes.js';
import { type DiskOwner, DiskVolumes, holdersOf, ownersOfSource, sourceRange, volumeDisks } from '../admission/disk-volumes.js';
import { devicesJson, parseDevices } from '../core/config-rows.js';
import { setSnapshotDevices } from '../instances/instance-snapshots.repository.js';
import { TYPES } from './storage-volume-rows.js';
import { marked } from './volume-users.js';

interface Snapshot extends DiskOwner {
  readonly id: number;
  readonly instanceId: number;
  readonly devices: DevicesMap;
}

const snapshotsWhere = (view: View, where: string, ...params: (string | number)[]): Snapshot[] =>
  view
    .all<Omit<Snapshot, 'devices'> & { readonly devices: string }>(
      `SELECT s.id, i.id AS instanceId, p.name AS project, i.node_id AS nodeId,
         ${devicesJson('instances_snapshots', 'instance_snapshot_id', 'instance_snapshot_device_id', 's.id')} AS devices
       FROM instances_snapshots s JOIN instances i ON i.id = s.instance_id JOIN projects p ON p.id = i.project_id
       WHERE ${where} ORDER BY s.id`,
      ...params,
    )
    .map((row) => ({ ...row, devices: parseDevices(row.devices) }));

function hasNewPlace({ table, before, after }: CapturedChange): boolean {
  if (after === undefined) return false;
  const hasChanged = (...columns: string[]): boolean => columns.some((column) => before?.[column] !== after[column]);
  if (table === 'instances') return before !== undefined && hasChanged('node_id', 'project_id');
  return TYPES[Number(after['type'])] === 'custom' && hasChanged('name', 'storage_pool_id', 'project_id', 'node_id');
}

function affectedBy(view: View, { table, before }: CapturedChange): Snapshot[] {
  if (before === undefined) return [];
  if (table === 'instances') return snapshotsWhere(view, 'i.id = ?', Number(before['id']));
  return snapshotsWhere(view, `s.id IN (${ownersOfSource('instances_snapshots')})`, ...sourceRange(String(before['name'])));
}

function forget(tx: Tx, snapshotId: number, device: string): void {
  tx.run('DELETE FROM snapshots_absent_volumes WHERE instance_snapshot_id = ? AND device = ?', snapshotId, device);
}

function recordAbsent(before: View, tx: Tx, moves: readonly CapturedChange[]): void {
  const former = new DiskVolumes(before);
  const present = new DiskVolumes(tx);
  for (const snapshot of moves.flatMap((move) => affectedBy(before, move)))
    for (const [device, formerDisk] of volumeDisks(snapshot.devices)) {
      const volume = former.of(snapshot, formerDisk);
      const [now] = snapshotsWhere(tx, 's.id = ?', snapshot.id);
      const disk = now?.devices[device];
      if (volume === undefined || now === undefined || disk === undefined || present.of(now, disk) !== undefined) continue;
      forget(tx, now.id, device);
      tx.run('INSERT INTO snapshots_absent_volumes (instance_snapshot_id, device, volume_id) VALUES (?, ?, ?)', now.id, device, volume.id);
    }
}

function markNamesakes(tx: Tx, moves: readonly CapturedChange[]): void {
  const volumes = new DiskVolumes(tx);
  const hasMoved = (table: string, id: number): boolean => moves.some((one) => one.table === table && Number(one.after?.['id']) === id);
  const absent = tx.all<{ snapshotId: number; device: string; volumeId: number }>(
    'SELECT instance_snapshot_id AS snapshotId, device, volume_id AS volumeId FROM snapshots_absent_volumes ORDER BY id',
  );
  for (const { snapshotId, device, volumeId } of absent) {
    const [snapshot] = snapshotsWhere(tx, 's.id = ?', snapshotId);
    const disk = snapshot?.devices[device];
    if (snapshot === undefined || disk === undefined) continue;
    const volume = volumes.of(snapshot, disk);
    if (volume !== undefined || unmarked(disk) !== undefined) forget(tx, snapshotId, device);
    if (volume === undefined || volume.id === volumeId) continue;
    // An instance with such a disk has waited for the volume that arrives, so its snapshots get it too.
    const hasArrived = hasMoved('storage_volumes', volume.id) && !hasMoved('instances', snapshot.instanceId);
    if (hasArrived && holdersOf(tx, volume).some(({ id }) => id === snapshot.instanceId)) continue;
    setSnapshotDevices(tx, snapshotId, { ...snapshot.devices, [device]: marked(tx, disk, device, snapshotId) });
  }
}

export const SNAPSHOTS_KEEP_VOLUMES: CommitCheck = {
  tables: ['instances', 'storage_volumes'],
  run(before, after, changes) {
    const moves = changes.filter(hasNewPlace);
    if (moves.length === 0) return;
    recordAbsent(before, after, moves);
    markNamesakes(after, moves);
  },
};
