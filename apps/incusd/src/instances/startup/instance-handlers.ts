import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import { findInstanceSnapshot } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import { type InstanceRecord, findInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { isRootDisk } from '@incus/api/devices/devices.js';
import { type RecordHandlers, reconciling } from '../../core/changes/record-handler.js';
import type { JournalRecord, RootVolume } from '../../core/changes/records.js';
import { instancePlace } from '../../storage/core/export-place.js';
import { ExportFiles } from '../../storage/exports/export-files.js';
import { InstanceVolumeSnapshots } from '../../storage/instance-volumes/instance-volume-snapshots.port.js';
import { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { type SnapshotPlaces, snapshotHandler, snapshotRenameHandler } from '../../storage/snapshots/snapshot-handlers.js';
import { StoreOf } from '../../core/store.port.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { volumeAt } from '../core/root-volume.js';
import { WriterHolds } from '../snapshots/writer-holds.js';
import { TrialVolumes } from '../rebuild/trial-volumes.js';
import { InterruptedUpdates } from './interrupted-updates.js';

export const INSTANCE_RECORDS = [
  'instance-creation',
  'instance-rename',
  'instance-restore',
  'instance-update',
  'instance-snapshot',
  'instance-snapshot-rename',
] as const;
type Kind = (typeof INSTANCE_RECORDS)[number] | 'instance-freeze';
type Restore = JournalRecord<'instance-restore' | 'instance-update'>;

const rowOf = (view: View, { project, name }: RootVolume): InstanceRecord | undefined => findInstance(view, project, name);
const isRestored = (view: View, { volume, generation }: Restore): boolean =>
  rowOf(view, volume)?.config['volatile.uuid.generation'] === generation;
const renamed = ({ volume, newName }: JournalRecord<'instance-rename'>): RootVolume => ({ ...volume, name: newName });

/** Finishes and undoes the steps that change instances and their snapshots. `MoveEnds` does that for moves. */
@Injectable()
export class InstanceHandlers {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(WriterHolds) private readonly holds: WriterHolds,
    @Inject(InterruptedUpdates) private readonly updates: InterruptedUpdates,
    @Inject(ExportFiles) private readonly exports: ExportFiles,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @InstanceVolumeSnapshots private readonly snapshots: InstanceVolumeSnapshots,
    @Inject(TrialVolumes) private readonly trialVolumes: TrialVolumes,
  ) {}

  all(): RecordHandlers<Kind> {
    const lock = ({ volume }: JournalRecord<Kind>, work: () => Promise<void>): Promise<void> => {
      const instance = this.instanceAt(volume);
      return instance === undefined ? work() : this.runtime.forRecovery(instance.id, work);
    };
    const restore = {
      lock,
      isCommitted: isRestored,
      finish: ({ volume }: Restore) => this.snapshots.finishRestore(volumeAt(volume)),
      undo: (record: Restore) => this.undoRestore(record),
      // In a shared pool also a committed one: the next member would bring back its former files.
      blocksUse: (record: Restore) =>
        this.store.readNow((view) => isRestored(view, record)) ? this.volumes.isShared(record.volume) : !this.isRunning(record.volume),
    };
    return {
      'instance-creation': {
        requireFree: ({ volume }) => this.volumes.requireFree(volumeAt(volume)),
        isCommitted: (view, { volume }) =>
          Object.values(rowOf(view, volume)?.expandedDevices ?? {}).some((one) => isRootDisk(one) && one['pool'] === volume.pool),
        undo: (record) => this.remove(record),
      },
      'instance-rename': {
        lock,
        // A different instance may have taken the former name since.
        isCommitted: (view, record) =>
          rowOf(view, record.volume) === undefined ||
          (this.volumes.isOwned(view, renamed(record)) && !this.volumes.isOwned(view, record.volume)),
        redo: (record) => this.rename(record.volume, renamed(record)),
        undo: (record) => this.rename(renamed(record), record.volume),
        blocksUse: () => true,
      },
      'instance-restore': restore,
      'instance-update': { ...restore, finish: (record) => this.finishUpdate(record), undo: (record) => this.undoUpdate(record) },
      'instance-snapshot': { lock, ...snapshotHandler<'instance-snapshot'>(({ volume }) => this.snapshotsOf(volume)) },
      'instance-snapshot-rename': { lock, ...snapshotRenameHandler<'instance-snapshot-rename'>(({ volume }) => this.snapshotsOf(volume)) },
      'instance-freeze': { lock, ...reconciling<'instance-freeze'>(async ({ volume }) => this.holds.thaw(this.instanceAt(volume))) },
    };
  }

  private async remove({ volume, instanceId }: JournalRecord<'instance-creation'>): Promise<void> {
    const { key } = volumeAt(volume);
    await Promise.all([
      instanceId === undefined || this.runtime.driver(volume.type).forget({ id: instanceId, key }),
      // Exports are kept by name, which a different instance may have taken.
      this.instanceAt(volume) !== undefined || this.exports.removeAll(instancePlace(key)),
    ]);
    await this.volumes.remove(volumeAt(volume));
  }

  private async rename(from: RootVolume, to: RootVolume): Promise<void> {
    // The files belong to a different instance.
    if (this.store.readNow((view) => this.volumes.isOwned(view, from))) return;
    await this.exports.followIfFree(instancePlace(volumeAt(from).key), instancePlace(volumeAt(to).key));
    await this.volumes.finishRename(volumeAt(from), volumeAt(to));
  }

  private async finishUpdate({ volume, generation }: JournalRecord<'instance-update'>): Promise<void> {
    await this.snapshots.finishRestore(volumeAt(volume));
    const instance = this.instanceAt(volume);
    if (instance !== undefined) await this.trialVolumes.release(instance, generation);
  }

  private async undoUpdate(record: JournalRecord<'instance-update'>): Promise<void> {
    const hasRunOn = await this.updates.end(record);
    await this.undoRestore(record);
    const instance = this.instanceAt(record.volume);
    if (instance !== undefined) await this.trialVolumes.restore(instance, record.generation, hasRunOn);
  }

  private async undoRestore({ volume }: Restore): Promise<void> {
    if (this.isRunning(volume))
      throw conflict('The instance runs on the files of a failed update or restore. Stop it, so that its previous files can come back');
    await this.snapshots.undoRestore(volumeAt(volume));
  }

  private snapshotsOf(root: RootVolume): SnapshotPlaces {
    const volume = volumeAt(root);
    return {
      idOf: (view, name) => findInstanceSnapshot(view, rowOf(view, root)?.id ?? 0, name)?.id,
      isOnDisk: (name) => this.snapshots.exists(volume, name),
      rename: (name, newName) => this.snapshots.rename(volume, name, newName),
      delete: (name) => this.snapshots.remove(volume, name),
    };
  }

  private isRunning(volume: RootVolume): boolean {
    return this.runtime.isRunning(this.instanceAt(volume)?.id ?? 0);
  }

  private instanceAt(volume: RootVolume): InstanceRecord | undefined {
    return this.store.readNow((view) => rowOf(view, volume));
  }
}
