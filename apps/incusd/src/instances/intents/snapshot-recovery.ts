import { Inject, Injectable } from '@nestjs/common';
import { conflict, faultFrom } from '@incus/base/fault.js';
import type { LocalStore, NotedIntent } from '@incus/db/local/local-store.js';
import { findInstanceSnapshot } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import { findInstance, findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { InstanceVolumeSnapshots } from '../../storage/instance-volumes/instance-volume-snapshots.port.js';
import { type InstanceVolume, InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { LocalStoreOf, StoreOf } from '../../store.port.js';
import { completeSnapshot, type SnapshotPlaces } from '../../storage/snapshots/interrupted-snapshot.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { instanceKey } from '../../access/qualified-names.js';
import { SpecBuilder } from '../spec/spec-builder.js';

/** Notes about custom volumes and pools are completed by the storage feature. */
export const isOfInstance = ({ type }: Pick<NotedIntent, 'type'>): boolean => type === 'container' || type === 'virtual-machine';

const isCommitted = (restore: NotedIntent, instance: InstanceRecord | undefined): boolean =>
  instance?.config['volatile.uuid.generation'] === restore.value;

/** Finishes or undoes the changes whose intent notes a crash left behind. Every step is safe to repeat. */
@Injectable()
export class SnapshotRecovery {
  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @InstanceVolumeSnapshots private readonly snapshots: InstanceVolumeSnapshots,
  ) {
    runtime.requireOwnFiles = (id) => this.requireOwnFiles(id);
  }

  /** The rows decide the outcome. Frozen guests are left to {@link thaw}, which runs after the running guests have been found. */
  async settle(noted: NotedIntent): Promise<void> {
    const volume: InstanceVolume = {
      pool: noted.pool,
      project: noted.project,
      name: noted.name,
      key: instanceKey(noted.project, noted.name),
      type: noted.type === 'virtual-machine' ? 'virtual-machine' : 'container',
    };
    const instance = this.instanceOf(noted);
    switch (noted.kind) {
      case 'presence':
        if (noted.snapshot !== '') await completeSnapshot(noted, this.snapshotsOf(volume, instance));
        else if (instance === undefined) await this.volumes.remove(volume);
        break;
      case 'rename':
        if (noted.snapshot !== '') await completeSnapshot(noted, this.snapshotsOf(volume, instance));
        else await this.settleName(volume, noted.value, instance);
        break;
      case 'restore':
        if (isCommitted(noted, instance)) await this.snapshots.finishRestore(volume);
        else if (instance !== undefined && this.runtime.isRunning(instance.id))
          throw conflict('The instance runs on the files of a failed update or restore. Stop it, so that its previous files can come back');
        else await this.snapshots.undoRestore(volume);
        break;
      // `MoveSettlement` settles both ends of a move.
      case 'departure':
      case 'arrival':
      case 'freeze':
      // Only custom volumes are cleared, and the storage feature recovers those.
      case 'clear':
        return;
      default:
        noted.kind satisfies never;
    }
    this.local.clearVolumeIntent(noted, noted);
  }

  /**
   * Settles what earlier changes of an instance left unfinished, except moves. Must be called inside its turn, or before an instance
   * of that name exists, so that no noted change is still in progress.
   */
  async settleEarlier({ project, name }: Pick<InstanceVolume, 'project' | 'name'>): Promise<void> {
    const isSettled = ({ kind }: NotedIntent): boolean => kind === 'presence' || kind === 'rename' || kind === 'restore';
    for (const noted of this.local.volumeIntents())
      if (isOfInstance(noted) && noted.project === project && noted.name === name && isSettled(noted)) await this.settle(noted);
  }

  /** For uses that take no turn. It waits for a restore that is in progress. @returns the row that belongs to the files */
  async withOwnFiles(instance: InstanceRecord): Promise<InstanceRecord> {
    const { id } = instance;
    if (this.openRestores(id).length === 0) return instance;
    await this.runtime.exclusiveSoon(id, 'update', () => this.requireOwnFiles(id));
    return this.store.readNow((view) => findInstanceById(view, id)) ?? instance;
  }

  /** Resumes a guest that was frozen for a copy. */
  async thaw(noted: NotedIntent): Promise<void> {
    const instance = this.instanceOf(noted);
    if (instance !== undefined && this.runtime.isFrozen(instance.id)) {
      await this.runtime.driver(instance.type).unfreeze(this.specs.known(instance));
      this.runtime.setFrozen(instance.id, false);
    }
    this.local.clearVolumeIntent(noted, noted);
  }

  /** Brings back the files that belong to the row, if a rollback has failed to. A later recovery would discard all changes to the others. */
  private async requireOwnFiles(id: number): Promise<void> {
    if (this.openRestores(id).length === 0) return;
    // The row decides, and a commit with an unknown outcome may not have reached this member yet.
    await this.store.read(() => undefined);
    for (const noted of this.openRestores(id))
      await this.settle(noted).catch((error: unknown) => {
        throw faultFrom('Failed to restore the previous root disk after a failed update or restore', error);
      });
  }

  /** In a shared pool also a committed one: the next member would bring back its former files. A trial runs on its new files on purpose. */
  private openRestores(id: number): NotedIntent[] {
    if (this.runtime.trials.has(id)) return [];
    return this.local.volumeIntents().filter((noted) => {
      const instance = noted.kind === 'restore' && isOfInstance(noted) ? this.instanceOf(noted) : undefined;
      return instance?.id === id && (isCommitted(noted, instance) ? this.volumes.isShared(noted) : !this.runtime.isRunning(id));
    });
  }

  private async settleName(volume: InstanceVolume, newName: string, underOldName: InstanceRecord | undefined): Promise<void> {
    const renamed = { ...volume, name: newName, key: instanceKey(volume.project, newName) };
    if (underOldName === undefined) await this.volumes.finishRename(volume, renamed);
    // The instance may have left this member since, and a different one have taken the new name.
    else if (this.instanceOf(renamed) === undefined) await this.volumes.finishRename(renamed, volume);
  }

  private snapshotsOf(volume: InstanceVolume, instance: InstanceRecord | undefined): SnapshotPlaces {
    const isStored = (name: string): boolean =>
      instance !== undefined && this.store.readNow((view) => findInstanceSnapshot(view, instance.id, name)) !== undefined;
    return {
      isStored,
      isOnDisk: (name) => this.snapshots.exists(volume, name),
      rename: (name, newName) => this.snapshots.rename(volume, name, newName),
      delete: (name) => this.snapshots.remove(volume, name),
    };
  }

  private instanceOf(noted: Pick<NotedIntent, 'project' | 'name'>): InstanceRecord | undefined {
    return this.store.readNow((view) => findInstance(view, noted.project, noted.name));
  }
}
