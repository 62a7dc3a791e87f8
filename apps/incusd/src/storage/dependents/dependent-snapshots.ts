import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import type { Undo } from '@incus/base/undo.js';
import { quote } from '@incus/api/values/go-text.js';
import { dependentDisks } from '@incus/api/devices/devices.js';
import { namesVolume } from '@incus/db/repositories/admission/disk-volumes.js';
import { listInstanceSnapshots, setSnapshotDevices } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import { type Dependent, withoutDependentKey } from '@incus/db/repositories/storage/dependent-volumes.js';
import {
  deleteVolumeSnapshot,
  findVolumeSnapshot,
  insertVolumeSnapshot,
  renameVolumeSnapshot,
} from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { StoreOf } from '../../core/store.port.js';
import { ForeignObjects } from '../core/foreign-objects.port.js';
import type { SnapshotChange } from '../snapshots/snapshot-kind.js';
import { VolumeSnapshotKind, snapshotRecord } from '../volume-snapshots/volume-snapshot-kind.js';
import { volumeSnapshotEvent } from '../custom-volumes/volume-snapshot-render.js';
import { currentDependents, DependentLocks, type Owner } from './dependent-locks.js';
import { ChangeRunner } from '../../core/changes/change-runner.js';
import { LOCK_TIMEOUT_MS } from '../../core/changes/lock-wait.js';
import type { JournalRecord } from '../../core/changes/records.js';
import { nested } from '../core/nested.js';
import { withDraft } from '../core/usable-pool.js';
import { refOf } from '../core/volume-names.js';
import { PoolMounts } from '../pools/pool-mounts.js';

/**
 * Gives each snapshot of an instance a snapshot of the same name and time on its dependent volumes. Their rows change in the transaction of
 * the instance's snapshot. Call the other methods inside {@link during}.
 */
@Injectable()
export class DependentSnapshots {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(DependentLocks) private readonly locks: DependentLocks,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(VolumeSnapshotKind) private readonly kind: VolumeSnapshotKind,
    @ForeignObjects private readonly foreign: ForeignObjects,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
  ) {}

  /** Locks the volumes, and gives `work` a journal record for each. @throws Fault `conflict` before `work` if a volume cannot follow */
  during(owner: Owner, change: SnapshotChange, work: (records: readonly JournalRecord[]) => Promise<void>): Promise<void> {
    // The instance may be running, and an export can keep the volumes for hours.
    return this.locks.hold(owner, { onlyReads: true, timeoutMs: LOCK_TIMEOUT_MS }, async (dependents) => {
      const { action, name: snapshot, newName } = change;
      const volumes = dependents.map(({ volume }) => volume);
      for (const volume of volumes) {
        if (action === 'delete') await this.foreign.check(volume, { action, snapshot });
        else await this.requireFree(volume, newName ?? snapshot);
      }
      await work(volumes.map((volume) => snapshotRecord(volume, change)));
    });
  }

  withDrafts(owner: Owner, signal: AbortSignal, work: () => Promise<void>): Promise<void> {
    return nested(
      this.locks.of(owner),
      ({ volume }, inner) => withDraft(this.mounts.usable(volume.pool), refOf(volume), signal, inner),
      work,
    );
  }

  async create(owner: Owner, name: string, undo: Undo, signal: AbortSignal): Promise<void> {
    for (const { volume } of this.locks.of(owner)) await this.kind.copyHeld(volume, name, undo, signal);
  }

  async rename(owner: Owner, name: string, newName: string, undo: Undo): Promise<void> {
    for (const { volume } of this.locks.of(owner)) {
      if (!(await this.kind.isOnDisk(volume, name))) continue;
      await this.kind.renameCopy(volume, name, newName);
      undo.add('rename a volume snapshot back', () => this.kind.renameCopy(volume, newName, name));
    }
  }

  async insertRows(tx: Tx, caller: Caller | undefined, owner: Owner, name: string, createdAt: string): Promise<void> {
    for (const { volume } of currentDependents(tx, owner)) await insertRow(tx, caller, volume, name, createdAt);
  }

  /** @param newName Undefined deletes the rows. */
  async changeRows(tx: Tx, caller: Caller | undefined, owner: Owner, name: string, newName: string | undefined): Promise<void> {
    for (const { volume } of currentDependents(tx, owner)) {
      const row = findVolumeSnapshot(tx, volume.id, name);
      if (row === undefined) continue;
      await (newName === undefined ? deleteVolumeSnapshot(tx, row.id) : renameVolumeSnapshot(tx, row.id, newName));
      if (newName === undefined) tx.emit(volumeSnapshotEvent(caller, 'storage-volume-snapshot-deleted', volume, name));
      else tx.emit(volumeSnapshotEvent(caller, 'storage-volume-snapshot-renamed', volume, name, { old_name: name }));
    }
  }

  /** As in Incus, volumes that have just become dependent get the instance's earlier snapshots, with their present content. */
  catchUp(owner: Owner, devices: readonly string[]): Promise<void> {
    return this.locks.hold(owner, { onlyReads: true }, async (dependents) => {
      const snapshots = this.store.readNow((view) => listInstanceSnapshots(view, owner.id));
      const adopted = dependents.filter(({ device }) => devices.includes(device));
      if (snapshots.length > 0) await this.store.transaction(async (tx) => releaseFormerVolumes(tx, owner, adopted));
      for (const { volume } of adopted)
        for (const { name, createdAt } of snapshots) {
          if (await this.kind.isOnDisk(volume, name)) continue;
          const apply = (undo: Undo): Promise<void> => this.kind.copyHeld(volume, name, undo, new AbortController().signal);
          await this.changes.run([
            { records: [snapshotRecord(volume, { name })], apply, rows: (tx) => insertRow(tx, undefined, volume, name, createdAt) },
          ]);
        }
    });
  }

  private async requireFree(volume: StorageVolumeRecord, name: string): Promise<void> {
    if (await this.kind.isOnDisk(volume, name))
      throw conflict(`Dependent volume ${quote(volume.name)} has a snapshot ${quote(name)} already. Delete it, or choose a different name`);
  }
}

/** A restore finds a dependent volume by the name of its disk, and must not take a new volume for the one that the disk had then. */
function releaseFormerVolumes(tx: Tx, owner: Owner, adopted: readonly Dependent[]): void {
  for (const { id, devices } of listInstanceSnapshots(tx, owner.id)) {
    const released = dependentDisks(devices)
      .filter(([name, disk]) => adopted.some(({ device, volume }) => device === name && !namesVolume(disk, volume)))
      .map(([name, disk]) => [name, withoutDependentKey(disk)] as const);
    if (released.length > 0) setSnapshotDevices(tx, id, { ...devices, ...Object.fromEntries(released) });
  }
}

/** It has no expiry of its own: it is deleted with the instance's snapshot. */
async function insertRow(tx: Tx, caller: Caller | undefined, volume: StorageVolumeRecord, name: string, createdAt: string): Promise<void> {
  const { id: volumeId, description, config } = volume;
  await insertVolumeSnapshot(tx, { volumeId, name, description, config, createdAt, expiresAt: undefined });
  tx.emit(volumeSnapshotEvent(caller, 'storage-volume-snapshot-created', volume, name, { type: 'custom' }));
}
