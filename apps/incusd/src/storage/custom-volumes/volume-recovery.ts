import { Inject, Injectable } from '@nestjs/common';
import type { NotedIntent } from '@incus/db/local/local-store.js';
import { findVolumeSnapshot } from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import { findStorageVolume, type StorageVolumeRecord, type VolumeKey } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { StoreOf } from '../../store.port.js';
import { ExportFiles } from '../exports/export-files.js';
import { IntentLog } from '../core/intent-log.js';
import { completeSnapshot } from '../snapshots/interrupted-snapshot.js';
import { removeWithSnapshots } from './custom-volumes.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { refOf, volumePlace } from '../core/volume-names.js';
import { notedRename, notedVolume, type NotedRename, type NotedRestore, type OwnVolume } from './volume-notes.js';
import { snapshotRef } from './volume-snapshot-render.js';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';

/**
 * Completes changes of custom volumes and snapshots that a crash or failure interrupted between directory and row. The row
 * decides: a noted directory without a row is removed, a renamed one is moved to the name in its row.
 */
@Injectable()
export class VolumeRecovery {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(IntentLog) private readonly intents: IntentLog,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(ExportFiles) private readonly backups: ExportFiles,
  ) {}

  /** Call at the start of the daemon, before any other use of the volumes. */
  start(): Promise<void> {
    return this.recoverAll(() => true);
  }

  /** Completes earlier changes of one volume. Call while holding its lock, so that no noted change is still running. */
  recover({ pool, project, name }: Pick<VolumeKey, 'pool' | 'project' | 'name'>): Promise<void> {
    return this.recoverAll((noted) => noted.pool === pool && noted.project === project && noted.name === name);
  }

  /** The volumes whose restore still depends on the generation ID of this instance. */
  undecidedRestores(instanceId: number): OwnVolume[] {
    return this.undecided()
      .filter(({ value }) => (JSON.parse(value) as NotedRestore).instanceId === instanceId)
      .map(notedVolume);
  }

  /** Whether a recovery may still put the volume's former content back. */
  isUndecided({ pool, project, name }: Pick<VolumeKey, 'pool' | 'project' | 'name'>): boolean {
    return this.undecided().some((noted) => noted.pool === pool && noted.project === project && noted.name === name);
  }

  private undecided(): NotedIntent[] {
    return this.intents.noted().filter(({ type, kind, value }) => type === 'custom' && kind === 'restore' && value !== '');
  }

  private recoverAll(concerns: (noted: NotedIntent) => boolean): Promise<void> {
    return this.intents.recover(
      (noted) => noted.type === 'custom' && noted.kind !== 'clear' && concerns(noted),
      (noted) => (noted.snapshot === '' ? this.finishVolume(noted) : this.finishSnapshot(noted)),
      (one, other) => rank(one) - rank(other),
    );
  }

  private async finishVolume(noted: NotedIntent): Promise<void> {
    if (noted.kind === 'rename') return this.finishRename(notedRename(noted));
    const volume = notedVolume(noted);
    const { driver, spec } = this.mounts.usable(volume.pool);
    // If the new content had not been moved into place, opening the pool has restored the former one.
    if (noted.kind === 'restore')
      return this.isCommitted(noted) ? driver.volumes.finishRestore(spec, refOf(volume)) : driver.volumes.undoRestore(spec, refOf(volume));
    if (this.row(volume) !== undefined) return;
    await this.backups.removeAll(volumePlace(volume));
    await removeWithSnapshots({ driver, spec }, refOf(volume));
  }

  /** Without a value it always counts: the volume was restored by itself, or its instance has committed. */
  private isCommitted({ value }: NotedIntent): boolean {
    if (value === '') return true;
    const { instanceId, generation } = JSON.parse(value) as NotedRestore;
    return this.store.readNow((view) => findInstanceById(view, instanceId))?.config['volatile.uuid.generation'] === generation;
  }

  private async finishRename({ from, to }: NotedRename): Promise<void> {
    const { driver, spec } = this.mounts.usable(from.pool);
    const [source, target] = this.row(to) === undefined ? [to, from] : [from, to];
    if (from.pool === to.pool) await driver.volumes.finishRename(spec, refOf(source), refOf(target));
    if (this.row(source) === undefined) await this.backups.follow(volumePlace(source), volumePlace(target));
  }

  private async finishSnapshot(noted: NotedIntent): Promise<void> {
    const volume = notedVolume(noted);
    const { driver, spec } = this.mounts.usable(volume.pool);
    const row = this.row(volume);
    await completeSnapshot(noted, {
      isStored: (name) => row !== undefined && this.store.readNow((view) => findVolumeSnapshot(view, row.id, name)) !== undefined,
      isOnDisk: async (name) => (await driver.snapshots.list(spec, refOf(volume))).includes(name),
      rename: (name, newName) => driver.snapshots.rename(spec, snapshotRef(volume, name), newName),
      delete: (name) => driver.snapshots.delete(spec, snapshotRef(volume, name)),
    });
  }

  private row(volume: VolumeKey): StorageVolumeRecord | undefined {
    return this.store.readNow((view) => findStorageVolume(view, { ...volume, nodeId: this.mounts.memberId(view) }));
  }
}

/** Renames come first, so that a volume is not removed under its old name. Snapshots come last, because they need their volume. */
const rank = ({ kind, snapshot }: NotedIntent): number => (snapshot !== '' ? 2 : kind === 'rename' ? 0 : 1);
