import { Inject, Injectable } from '@nestjs/common';
import { conflict, EVERYDAY, Fault, invalid, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { expiryOf } from '@incus/api/values/expiry.js';
import { quote } from '@incus/api/values/go-text.js';
import { requireName, storageVolumeNameError } from '@incus/api/values/names.js';
import type {
  StorageVolumeSnapshot,
  StorageVolumeSnapshotPost,
  StorageVolumeSnapshotPut,
  StorageVolumeSnapshotsPost,
} from '@incus/api/storage/storage-volume.js';
import {
  findVolumeSnapshot,
  listVolumeSnapshots,
  type StorageVolumeSnapshotRecord,
  updateVolumeSnapshot,
} from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, View, Tx } from '@incus/db/store/store.js';
import type { ChangeEffect } from '@incus/api/server/change-plan.js';
import { type Caller, link } from '../../core/access/caller.js';
import { visibleVolumeConfig } from '../../core/access/secret-keys.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import type { Operation, OperationShown } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { StoreOf } from '../../core/store.port.js';
import { requireAllowed } from '../core/restrictions.js';
import { Snapshots } from '../snapshots/snapshots.js';
import { findVolume } from '../custom-volumes/custom-volumes.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { addressOf, type NamedVolume, projectOfVolume, requireCustom } from '../core/volume-names.js';
import { adviceOnUsers, isUsedByRunning, requireNoSavedUser } from '../core/volume-users.js';
import { VolumeSnapshotKind } from './volume-snapshot-kind.js';
import { renderListedSnapshot, renderVolumeSnapshot, snapshotRef } from '../custom-volumes/volume-snapshot-render.js';
import { reconcileVolumeSize } from '../core/disk-size-setting.js';
import { refuseInstanceSnapshot } from '../core/dependent-rules.js';
import { ChangeRunner } from '../../core/changes/change-runner.js';
import { countedSizeStep } from '../core/counted-size.js';
import { effect, shownVolume } from '../../core/changes/participant.js';

interface Found {
  readonly volume: StorageVolumeRecord;
  readonly snapshot: StorageVolumeSnapshotRecord;
}

/** Snapshots of custom volumes, as requests name them. Those of instances' volumes are shown here as well, but made with their instances. */
@Injectable()
export class VolumeSnapshotsService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(VolumeSnapshotKind) private readonly kind: VolumeSnapshotKind,
    @Inject(Snapshots) private readonly snapshots: Snapshots,
    @Inject(OperationsService) private readonly operations: OperationsService,
  ) {}

  async list(caller: Caller, named: NamedVolume): Promise<StorageVolumeSnapshot[]> {
    return this.store.read((view) => {
      const volume = this.findVolume(caller, view, named);
      return listVolumeSnapshots(view, volume.id).map((snapshot) =>
        renderListedSnapshot(volume, { ...snapshot, config: visibleVolumeConfig(caller, volume, snapshot.config) }),
      );
    });
  }

  async get(caller: Caller, named: NamedVolume, name: string): Promise<StorageVolumeSnapshot> {
    return this.store.read((view) => {
      const { volume, snapshot } = this.find(caller, view, named, name);
      return renderVolumeSnapshot(volume, { ...snapshot, config: visibleVolumeConfig(caller, volume, snapshot.config) });
    });
  }

  create(caller: Caller, named: NamedVolume, post: StorageVolumeSnapshotsPost): Operation {
    requireCustom(named);
    const volume = this.store.readNow((view) => {
      requireAllowed(view, projectOfVolume(view, caller.project, 'custom'), 'snapshot');
      const found = this.findVolume(caller, view, named);
      this.kind.checkIn(view, found);
      if (findVolumeSnapshot(view, found.id, post.name) !== undefined)
        throw conflict(`Snapshot ${quote(post.name)} already in use`, coded('name-taken'));
      return found;
    });
    const wanted = { name: post.name, expiresAt: post.expires_at, stateful: false };
    return this.snapshots.create(caller, this.kind, volume, wanted, (name) => ({
      project: caller.project,
      resources: { storage_volumes: [link(caller.project, ...addressOf(named))], ...shown(caller, named, name).resources },
    }));
  }

  rename(caller: Caller, named: NamedVolume, name: string, post: StorageVolumeSnapshotPost): Operation {
    requireCustom(named);
    requireName(storageVolumeNameError, post.name);
    return this.operations.begin(caller, {
      ...shown(caller, named, name),
      description: 'Renaming storage volume snapshot',
      run: async () => {
        const { volume, snapshot } = await this.store.read((view) => {
          const found = this.findVolume(caller, view, named);
          return { volume: found, snapshot: findVolumeSnapshot(view, found.id, name) };
        });
        if (snapshot === undefined) throw this.kind.missing(volume, name);
        await this.snapshots.rename(caller, this.kind, volume, snapshot, post.name);
      },
    });
  }

  remove(caller: Caller, named: NamedVolume, name: string): Operation {
    requireCustom(named);
    const { volume, snapshot } = this.store.readNow((view) => this.find(caller, view, named, name));
    return this.operations.begin(caller, {
      ...shown(caller, named, name),
      description: 'Deleting storage volume snapshot',
      run: () => this.snapshots.remove(caller, this.kind, volume, snapshot),
    });
  }

  /** @param change Computes the new content from the current one, and may refuse (ETag). */
  async update(
    caller: Caller,
    named: NamedVolume,
    name: string,
    change: (current: StorageVolumeSnapshotRecord) => StorageVolumeSnapshotPut,
  ): Promise<void> {
    await this.store.transaction(async (tx) => {
      const { volume, snapshot } = this.find(caller, tx, named, name);
      const put = change(snapshot);
      const wanted = expiryOf(put.expires_at);
      if (volume.type !== 'custom' && wanted !== undefined && Date.parse(wanted) !== Date.parse(snapshot.expiresAt ?? ''))
        throw invalid('The snapshot of a root volume expires with that of its instance. Edit that one with "incus config edit"');
      const expiresAt = volume.type === 'custom' ? wanted : snapshot.expiresAt;
      if (expiresAt !== undefined) refuseInstanceSnapshot(tx, volume, name, 'An expiry of snapshots is');
      await updateVolumeSnapshot(tx, snapshot.id, { description: put.description, expiresAt });
      const path = [...addressOf(volume), 'snapshots', name];
      tx.emit(lifecycleEvent(caller, { action: 'storage-volume-snapshot-updated', path, project: volume.project }));
    });
  }

  /** Gives a volume the content of its snapshot. */
  async restore(caller: Caller, named: NamedVolume, name: string): Promise<void> {
    requireCustom(named);
    if (name.includes('/')) throw invalid('Invalid snapshot name');
    this.mounts.usable(named.pool);
    await this.restoreVolume(caller, await this.store.read((view) => this.findVolume(caller, view, named)), name);
  }

  /** For an update that has stopped this user of the volume, whose row still says that it runs. */
  restoreForStopped(volume: StorageVolumeRecord, name: string, instanceId: number): Promise<void> {
    return this.restoreVolume(undefined, volume, name, instanceId);
  }

  private async restoreVolume(caller: Caller | undefined, found: StorageVolumeRecord, name: string, stoppedId?: number): Promise<void> {
    const { driver, spec } = this.mounts.usable(found.pool);
    const { signal } = caller ?? new AbortController();
    const restore = async (volume: StorageVolumeRecord): Promise<void> => {
      await this.store.read((view) => requireRestorable(view, volume, name, stoppedId));
      const apply = (): Promise<void> => driver.snapshots.restore(spec, snapshotRef(volume, name), signal);
      const rows = async (tx: Tx): Promise<void> => {
        const path = addressOf(volume);
        tx.emit(lifecycleEvent(caller, { action: 'storage-volume-restored', path, project: volume.project, context: { snapshot: name } }));
      };
      await this.changes.runFor({ kind: 'volume', action: 'restore', object: volume, caller }, [
        { records: [{ kind: 'volume-restore', volume }], apply, rows },
        countedSizeStep(this.store, { driver, spec }, volume),
      ]);
      await reconcileVolumeSize(this.store, { driver, spec }, volume);
    };
    await this.kind.exclusive(found, restore, { onlyReads: false });
  }

  /** @throws Fault as the restore would */
  async planRestore(caller: Caller, named: NamedVolume, name: string): Promise<ChangeEffect[]> {
    requireCustom(named);
    const volume = await this.store.read((view) => this.findVolume(caller, view, named));
    this.store.readNow((view) => requireRestorable(view, volume, name));
    const others = this.changes.effectsOf({ kind: 'volume', action: 'restore', object: volume, caller });
    return [effect('replace', 'volume', shownVolume(volume), `by snapshot "${name}"`), ...others];
  }

  private findVolume(caller: Caller, view: View, named: NamedVolume): StorageVolumeRecord {
    return findVolume(view, this.mounts.memberId(view), caller.project, named);
  }

  private find(caller: Caller, view: View, named: NamedVolume, name: string): Found {
    const volume = this.findVolume(caller, view, named);
    const snapshot = findVolumeSnapshot(view, volume.id, name);
    if (snapshot === undefined) throw notFound('Storage pool volume not found', coded('missing volume'));
    return { volume, snapshot };
  }
}

const shown = ({ project }: Caller, named: NamedVolume, snapshot: string): OperationShown => ({
  project,
  resources: { storage_volume_snapshots: [link(project, ...addressOf(named), 'snapshots', snapshot)] },
});

function requireRestorable(view: View, volume: StorageVolumeRecord, snapshot: string, stoppedId?: number): void {
  requireNoSavedUser(view, volume);
  if (isUsedByRunning(view, volume, stoppedId))
    throw new Fault('internal', `Cannot restore custom volume used by running instances${adviceOnUsers(view, volume)}`, {
      ...EVERYDAY,
      ...coded('in-use'),
    });
  if (findVolumeSnapshot(view, volume.id, snapshot) === undefined) throw notFound('Snapshot not found', coded('missing snapshot'));
}
