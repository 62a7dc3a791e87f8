import { Inject, Injectable } from '@nestjs/common';
import { conflict, invalid, notFound } from '@incus/base/fault.js';
import type { Undo } from '@incus/base/undo.js';
import { quote } from '@incus/api/values/go-text.js';
import { requireName, storageVolumeNameError } from '@incus/api/values/names.js';
import type { StorageVolumePost } from '@incus/api/storage/storage-volume.js';
import { volumeBackups } from '@incus/db/repositories/backups.repository.js';
import { effectiveProject, findProject } from '@incus/db/repositories/projects.repository.js';
import { getStoragePool } from '@incus/db/repositories/storage-pools.repository.js';
import { listVolumeSnapshots } from '@incus/db/repositories/storage-volume-snapshots.repository.js';
import {
  admitVolumeMove,
  getStorageVolume,
  moveStorageVolume,
  type StorageVolumeRecord,
} from '@incus/db/repositories/storage-volumes.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { Caller } from '../access/caller.js';
import { demandInProject } from '../access/authorizer.js';
import { demandVolumeFiles } from '../access/referenced-objects.js';
import type { Operation } from '../operations/operation.js';
import { OperationsService } from '../operations/operations.service.js';
import { StoreOf } from '../store.port.js';
import { BackupFiles } from '../volumes/backups/backup-files.js';
import { volumeOwner } from '../volumes/owner-key.js';
import { checkFree, findVolume, removeWithSnapshots, volumeEvent } from './custom-volumes.js';
import { DaemonVolumes } from './daemon-storage-volumes.js';
import { PoolMounts } from './pool-mounts.js';
import { VolumeCopyService } from './volume-copy.service.js';
import { type NamedVolume, refOf, volumePlace, volumeType } from './volume-names.js';
import { type OwnVolume, VolumeNotes } from './volume-notes.js';
import { volumeSnapshotEvent } from './volume-snapshots/volume-snapshot-render.js';
import { VolumeTurns } from './volume-turns.js';
import { isUsedByRunning } from './volume-users.js';
import { validateChanges } from '@incus/api/values/stored-values.js';
import { ForeignObjects } from '../volumes/foreign-objects.port.js';

interface Plan {
  readonly from: StorageVolumeRecord;
  readonly to: OwnVolume;
}

/** Renames custom volumes, and moves them to a different project or pool. Their snapshots, backups and users follow. */
@Injectable()
export class VolumeMoveService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(VolumeTurns) private readonly turns: VolumeTurns,
    @Inject(VolumeNotes) private readonly notes: VolumeNotes,
    @Inject(DaemonVolumes) private readonly daemonVolumes: DaemonVolumes,
    @Inject(VolumeCopyService) private readonly copies: VolumeCopyService,
    @Inject(BackupFiles) private readonly backups: BackupFiles,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @ForeignObjects private readonly foreign: ForeignObjects,
  ) {}

  /** @returns The operation of a move; a new name alone is given at once. */
  async post(caller: Caller, named: NamedVolume, post: StorageVolumePost): Promise<Operation | undefined> {
    const type = volumeType(named.type);
    if (post.name === '') throw invalid('No name provided');
    requireName(storageVolumeNameError, post.name);
    if (type !== 'custom') throw invalid(`Renaming storage volumes of type ${quote(type)} is not allowed`);
    const plan = await this.store.read((view) => this.plan(view, caller, named, post));
    const { from, to } = plan;
    this.mounts.usable(to.pool);
    if (from.pool === to.pool && from.project === to.project) {
      await this.exclusive(plan, () => this.rename(caller, plan, 'storage-volume-renamed'));
      return undefined;
    }
    return this.operations.begin(caller, {
      description: 'Moving storage volume',
      project: caller.project,
      resources: {},
      run: (_operation, signal) =>
        this.exclusive(plan, () =>
          from.pool === to.pool ? this.rename(caller, plan, 'storage-volume-created') : this.moveToPool(caller, plan, signal),
        ),
    });
  }

  private plan(view: View, caller: Caller, named: NamedVolume, post: StorageVolumePost): Plan {
    const nodeId = this.mounts.memberId(view);
    const project = this.targetProject(view, caller, post.project ?? '');
    const pool = (post.pool ?? '') === '' ? named.pool : (post.pool ?? '');
    getStoragePool(view, nodeId, pool);
    const from = findVolume(view, nodeId, caller.project, named);
    if (project !== from.project) demandVolumeFiles(view, caller, caller.project, from.pool, from.name);
    const to: OwnVolume = { pool, project, type: 'custom', name: post.name, nodeId, contentType: from.contentType };
    this.check(view, { from, to });
    return { from, to };
  }

  private targetProject(view: View, caller: Caller, wanted: string): string {
    const current = effectiveProject(view, caller.project, 'storage.volumes');
    if (wanted === '') return current;
    demandInProject(caller, 'can_create_storage_volumes', wanted);
    if (findProject(view, wanted) === undefined) throw notFound(`Failed to load project ${quote(wanted)}: Project not found`);
    if (effectiveProject(view, wanted, 'storage.volumes') !== wanted)
      throw invalid('Target project does not have features.storage.volumes enabled');
    if (wanted === current) throw invalid('Project and target project are the same');
    return wanted;
  }

  private check(view: View, { from, to }: Plan): void {
    checkFree(view, to);
    if (this.daemonVolumes.uses(from)) throw invalid('Volume is used by Incus itself and cannot be renamed');
    if (isUsedByRunning(view, from)) throw invalid('Volume is still in use by running instances');
    const { driver } = this.mounts.usable(to.pool);
    validateChanges(from.config, from.config, (config) => driver.volumes.validate('custom', config, to.name, from.contentType));
    admitVolumeMove(view, from, to);
  }

  /** Waits for backups that are being made: their files are named after the volume, too. */
  private exclusive(plan: Plan, work: () => Promise<void>): Promise<void> {
    return this.backups.exclusive(volumeOwner(plan.from.id), () => this.turns.runBoth(plan.from, plan.to, work));
  }

  /** Within a pool nothing is copied. */
  private async rename(caller: Caller, plan: Plan, action: string): Promise<void> {
    const { from, to } = plan;
    const { driver, spec } = this.mounts.usable(from.pool);
    await this.notes.rename({ from, to }, async (undo) => {
      await driver.volumes.rename(spec, refOf(from), refOf(to));
      undo.add('rename the volume back', () => driver.volumes.rename(spec, refOf(to), refOf(from)));
      await this.followBackups(plan, undo);
      await this.store.transaction(async (tx) => {
        const now = this.recheck(tx, plan);
        await moveStorageVolume(tx, now.id, to);
        await volumeBackups.followOwner(tx, now.id, to.name);
        const isRename = from.project === to.project;
        tx.emit(volumeEvent(caller, action, to, isRename ? { old_name: from.name } : { type: 'custom' }));
        if (!isRename) tx.emit(volumeEvent(caller, 'storage-volume-deleted', from));
      });
    });
  }

  /** The copy becomes the volume in one transaction. The source is removed afterwards, or at the next start. */
  private async moveToPool(caller: Caller, plan: Plan, signal: AbortSignal): Promise<void> {
    const { from, to } = plan;
    await this.foreign.check(from, { action: 'move' });
    await this.notes.removal(from, async () => {
      await this.notes.creation(to, (undo) =>
        this.notes.rename({ from, to }, async () => {
          const volume = this.store.readNow((view) => this.recheck(view, plan));
          const snapshots = this.store.readNow((view) => listVolumeSnapshots(view, volume.id));
          await this.copies.copyTrees(
            { source: { volume, snapshot: undefined }, target: to, config: volume.config, snapshots },
            undo,
            signal,
          );
          await this.followBackups(plan, undo);
          await this.store.transaction(async (tx) => {
            const now = this.recheck(tx, plan);
            if (!isSameList(listVolumeSnapshots(tx, now.id), snapshots))
              throw conflict('The volume was changed during the request; try again');
            await moveStorageVolume(tx, now.id, to);
            await volumeBackups.followOwner(tx, now.id, to.name);
            tx.emit(volumeEvent(caller, 'storage-volume-created', to, { type: 'custom' }));
            for (const { name } of snapshots) tx.emit(volumeSnapshotEvent(caller, 'storage-volume-snapshot-deleted', from, name));
            tx.emit(volumeEvent(caller, 'storage-volume-deleted', from));
          });
        }),
      );
      await removeWithSnapshots(this.mounts.usable(from.pool), refOf(from));
    });
  }

  private async followBackups({ from, to }: Plan, undo: Undo): Promise<void> {
    await this.backups.follow(volumePlace(from), volumePlace(to));
    undo.add('rename the backups back', () => this.backups.follow(volumePlace(to), volumePlace(from)));
  }

  private recheck(view: View, plan: Plan): StorageVolumeRecord {
    const from = getStorageVolume(view, plan.from);
    if (from.id !== plan.from.id) throw conflict('The volume was changed during the request; try again');
    this.check(view, { ...plan, from });
    return from;
  }
}

const isSameList = (a: readonly { readonly id: number }[], b: readonly { readonly id: number }[]): boolean =>
  a.length === b.length && a.every(({ id }, at) => id === b[at]?.id);
