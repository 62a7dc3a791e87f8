import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault, invalid, notFound } from '@incus/base/fault.js';
import type { Undo } from '@incus/base/undo.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { splitSnapshotName } from '@incus/api/values/names.js';
import type { StorageVolumesPost } from '@incus/api/storage/storage-volume.js';
import { requireShortLists } from '@incus/api/values/list-limits.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import { getStoragePool } from '@incus/db/repositories/storage/storage-pools.repository.js';
import {
  findVolumeSnapshot,
  insertVolumeSnapshot,
  listVolumeSnapshots,
  type StorageVolumeSnapshotRecord,
} from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import {
  findStorageVolume,
  getStorageVolume,
  insertStorageVolume,
  type StorageVolumeRecord,
} from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, Tx, View } from '@incus/db/store/store.js';
import type { CopySource, PoolSpec } from '@incus/drivers/storage/contract/specs.js';
import type { StorageDriver } from '@incus/drivers/storage/driver.js';
import type { Caller } from '../../core/access/caller.js';
import { demandVolumeFiles, demandVolumeRefresh } from '../../core/access/referenced-objects.js';
import { clock } from '../../core/clock.js';
import type { Operation } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { StoreOf } from '../../core/store.port.js';
import { checkFree, findVolume, removeWithSnapshots, requestedContent, volumeEvent } from '../custom-volumes/custom-volumes.js';
import { compareSnapshots, NO_DIFFERENCE } from '../snapshots/compare-snapshots.js';
import { Snapshots } from '../snapshots/snapshots.js';
import { copySource, type UsablePool } from '../core/usable-pool.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { refOf, specOf, type OwnVolume } from '../core/volume-names.js';
import { VolumeSnapshotKind, refreshRecord } from '../volume-snapshots/volume-snapshot-kind.js';
import { volumeSnapshotEvent } from '../custom-volumes/volume-snapshot-render.js';
import { VolumeLocks } from '../custom-volumes/volume-locks.js';
import { adviceOnUsers, isUsedByRunning, requireNoSavedUser } from '../core/volume-users.js';
import { admitArrivingVolume } from '@incus/db/repositories/admission/admission.js';
import { requireSnapshotsAllowed } from '@incus/db/repositories/admission/project-rules.js';
import { validateChanges } from '@incus/api/values/stored-values.js';
import { reconcileVolumeSize } from '../core/disk-size-setting.js';
import { refuseDependent } from '../core/dependent-rules.js';
import { knownConfig } from '../core/known-config.js';
import { ChangeRunner } from '../../core/changes/change-runner.js';
import { countedSizeStep } from '../core/counted-size.js';
import { warningThrough } from '../../core/operations/operation-warnings.js';

/** What is copied: a volume, or one of its snapshots. */
interface Source {
  readonly volume: StorageVolumeRecord;
  readonly snapshot: StorageVolumeSnapshotRecord | undefined;
}

/** Keeps the source from changing during `copy`. */
type Still = (copy: () => Promise<void>) => Promise<void>;

/** Everything decided about a copy before anything is done. */
interface Plan {
  readonly source: Source;
  readonly target: OwnVolume;
  readonly description: string;
  readonly config: ConfigMap;
  readonly withSnapshots: boolean;
  readonly excludeOlder: boolean;
}

/** `POST` of a custom volume that names a source on this server: another volume or one of its snapshots, of any pool and project. */
@Injectable()
export class VolumeCopyService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(VolumeLocks) private readonly locks: VolumeLocks,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(Snapshots) private readonly snapshots: Snapshots,
    @Inject(VolumeSnapshotKind) private readonly kind: VolumeSnapshotKind,
    @Inject(OperationsService) private readonly operations: OperationsService,
  ) {}

  async copy(caller: Caller, pool: string, post: StorageVolumesPost): Promise<Operation> {
    requestedContent(post);
    this.mounts.usable(pool);
    const plan = await this.store.read((view) => this.plan(view, caller, pool, post));
    const isRefresh = post.source.type === 'copy' && (await this.store.read((view) => findStorageVolume(view, plan.target))) !== undefined;
    if (isRefresh && !post.source.refresh) throw conflict('Volume by that name already exists', coded('name-taken'));
    return this.operations.begin(caller, {
      description: 'Copying storage volume',
      project: caller.project,
      resources: {},
      run: (operation, signal) =>
        this.locks.runAll([plan.source.volume, plan.target], () =>
          isRefresh
            ? this.refresh(warningThrough(operation, caller), plan, signal)
            : this.carryOut(warningThrough(operation, caller), plan, signal),
        ),
    });
  }

  private plan(view: View, caller: Caller, pool: string, post: StorageVolumesPost): Plan {
    const nodeId = this.mounts.memberId(view);
    getStoragePool(view, nodeId, pool);
    const project = effectiveProject(view, caller.project, 'storage.volumes');
    const sourceProject = (post.source.project ?? '') === '' ? caller.project : (post.source.project ?? '');
    const { parent, snapshot: snapshotName } = splitSnapshotName(post.source.name);
    const sourcePool = post.source.pool === '' ? pool : post.source.pool;
    demandVolumeFiles(view, caller, sourceProject, sourcePool, parent);
    if (post.source.refresh) demandVolumeRefresh(view, caller, pool, post.name);
    const volume = findVolume(view, nodeId, sourceProject, { pool: sourcePool, type: 'custom', name: parent });
    if (volume.nodeId !== nodeId) throw conflict('The volume has moved to another cluster member. Retry');
    const snapshot = snapshotName === undefined ? undefined : findVolumeSnapshot(view, volume.id, snapshotName);
    if (snapshotName !== undefined && snapshot === undefined) throw notFound('Storage pool volume not found', coded('missing volume'));
    const from = snapshot ?? volume;
    const asked = Object.keys(post.config).length > 0 ? post.config : from.config;
    const target: OwnVolume = { pool, project, type: 'custom', name: post.name, nodeId, contentType: volume.contentType };
    for (const one of [volume, target]) this.locks.daemonVolumes.refuseUse(one);
    const { driver } = this.mounts.usable(pool);
    // Keys of the source that only its own driver has, such as `btrfs.compression`, are left out.
    const known = this.mounts.usable(volume.pool).driver === driver ? asked : knownConfig(driver, target, from.config);
    const config = Object.fromEntries(Object.entries(asked).filter(([key, value]) => key in known || from.config[key] !== value));
    requireShortLists([config]);
    this.mounts.requireKnownToMembers(config, from.config);
    validateChanges(config, from.config, (judged) => driver.volumes.validate('custom', judged, post.name, volume.contentType));
    return {
      source: { volume, snapshot },
      target,
      description: post.description === '' ? from.description : post.description,
      config,
      withSnapshots: snapshot === undefined && !post.source.volume_only,
      excludeOlder: post.source.refresh_exclude_older,
    };
  }

  /** Creates the directories first and the rows last. Call it while holding the locks of both volumes. */
  private async carryOut(caller: Caller, plan: Plan, signal: AbortSignal): Promise<void> {
    const { target } = plan;
    await this.store.read((view) => checkFree(view, target));
    const source = await this.current(plan.source);
    this.changes.check({ kind: 'volume', action: 'copy', object: source.volume, caller });
    const snapshots = plan.withSnapshots ? await this.store.read((view) => listVolumeSnapshots(view, source.volume.id)) : [];
    await this.store.read((view) => admitArrivingVolume(view, { ...target, config: plan.config }, snapshots.length));
    const rows = async (tx: Tx): Promise<void> => {
      await this.insertRows(tx, plan, snapshots);
      tx.emit(volumeEvent(caller, 'storage-volume-created', target, { type: 'custom' }));
    };
    const still = this.stillFor(caller, source, target, signal);
    const apply = (undo: Undo): Promise<void> => this.copyTrees({ source, target, config: plan.config, snapshots, still }, undo, signal);
    await this.changes.run([
      { records: [{ kind: 'volume-creation', volume: target }], apply, rows },
      countedSizeStep(this.store, this.mounts.usable(target.pool), { ...target, config: plan.config }),
    ]);
  }

  /** Volume and snapshots on disk, whole or not at all. */
  async copyTrees(
    what: {
      readonly source: Source;
      readonly target: OwnVolume;
      readonly config: ConfigMap;
      readonly snapshots: readonly StorageVolumeSnapshotRecord[];
      readonly still?: Still;
    },
    undo: Undo,
    signal: AbortSignal,
  ): Promise<void> {
    const { source, target, still = (work) => work() } = what;
    const to = this.mounts.usable(target.pool);
    const from = sourcesOf(this.mounts.usable(source.volume.pool), source.volume, this.mounts.usable(target.pool));
    const ref = refOf(target);
    const [copy, content] = [specOf({ ...target, config: what.config }), await from(source.snapshot?.name)];
    const order = { snapshots: what.snapshots.map(({ name }) => name), refresh: false, signal };
    if ((await to.driver.transfers.replicate?.(to.spec, copy, content, order)) === true)
      return undo.add('remove the volume', () => removeWithSnapshots(to, ref));
    await still(async () => {
      await to.driver.volumes.copy(to.spec, copy, content, signal);
      undo.add('remove the volume', () => to.driver.volumes.delete(to.spec, ref));
    });
    for (const { name } of what.snapshots) await this.copySnapshot(to, target, name, await from(name), undo, signal);
  }

  async insertRows(
    tx: Tx,
    plan: Pick<Plan, 'target' | 'description' | 'config'> & { readonly createdAt?: string },
    snapshots: readonly StorageVolumeSnapshotRecord[],
  ): Promise<void> {
    const { target, description, config } = plan;
    if (getStoragePool(tx, this.mounts.memberId(tx), target.pool).status !== 'Created')
      throw notFound('Storage pool not found', coded('missing storage pool'));
    const createdAt = plan.createdAt ?? clock.timestamp();
    await insertStorageVolume(tx, { ...target, nodeId: this.mounts.memberId(tx), description, createdAt, config });
    const { id: volumeId } = getStorageVolume(tx, target);
    for (const snapshot of snapshots) await insertVolumeSnapshot(tx, { ...snapshot, volumeId });
  }

  /** Gives the target the content and the snapshots of the source, whole or not at all. */
  private async refresh(caller: Caller, plan: Plan, signal: AbortSignal): Promise<void> {
    const { target, excludeOlder } = plan;
    const source = await this.current(plan.source);
    const found = await this.store.read((view) => {
      requireNoSavedUser(view, target);
      if (isUsedByRunning(view, target))
        throw new Fault(
          'internal',
          `Cannot refresh custom volume used by running instances${adviceOnUsers(view, target)}`,
          coded('in-use'),
        );
      const volume = getStorageVolume(view, target);
      refuseDependent(view, volume, 'A refresh is');
      return { volume, has: listVolumeSnapshots(view, volume.id), wanted: listVolumeSnapshots(view, source.volume.id) };
    });
    if (found.volume.contentType !== source.volume.contentType) throw invalid('Source and target volumes have different content types');
    if (found.volume.id === source.volume.id) throw invalid('A volume cannot be refreshed from itself');
    if (target.contentType === 'iso') throw new Fault('internal', `Volume of content type ${quote('iso')} cannot be refreshed`);
    const difference = plan.withSnapshots ? compareSnapshots(found.wanted, found.has, { excludeOlder }) : NO_DIFFERENCE;
    const { missing } = difference;
    await this.store.read((view) => requireSnapshotsAllowed(view, target.project, missing.length));
    const snapshotSteps = await this.snapshots.planRefresh(caller, this.kind, found.volume, difference);
    const from = sourcesOf(this.mounts.usable(source.volume.pool), source.volume, this.mounts.usable(target.pool));
    const pool = this.mounts.usable(target.pool);
    const { driver, spec } = pool;
    const apply = async (undo: Undo): Promise<void> => {
      const order = { snapshots: missing.map(({ name }) => name), refresh: true, signal };
      if ((await driver.transfers.replicate?.(spec, specOf(found.volume), await from(source.snapshot?.name), order)) === true) return;
      for (const { name } of missing) await this.copySnapshot(pool, target, name, await from(name), undo, signal);
      undo.add('restore the previous content', () => driver.volumes.undoRestore(spec, refOf(target)));
      const still = this.stillFor(caller, source, target, signal);
      await still(async () => driver.volumes.replace(spec, refOf(target), await from(source.snapshot?.name), signal));
    };
    const rows = async (tx: Tx): Promise<void> => {
      for (const snapshot of missing) {
        await insertVolumeSnapshot(tx, { ...snapshot, volumeId: found.volume.id });
        tx.emit(volumeSnapshotEvent(caller, 'storage-volume-snapshot-created', target, snapshot.name, { type: 'custom' }));
      }
    };
    await this.changes.runFor({ kind: 'volume', action: 'restore', object: found.volume, caller }, [
      ...snapshotSteps,
      { records: [refreshRecord(target, difference)], apply, rows },
      countedSizeStep(this.store, pool, found.volume),
    ]);
    await reconcileVolumeSize(this.store, pool, target);
  }

  private stillFor(caller: Caller, { volume, snapshot }: Source, target: OwnVolume, signal: AbortSignal): Still {
    return (copy) => (snapshot === undefined ? this.kind.instants.copy({ caller, volume, signal }, target, copy) : copy());
  }

  private async copySnapshot(
    to: UsablePool,
    target: OwnVolume,
    name: string,
    from: CopySource,
    undo: Undo,
    signal: AbortSignal,
  ): Promise<void> {
    const { driver, spec }: { driver: StorageDriver; spec: PoolSpec } = to;
    await driver.snapshots.create(spec, { ...refOf(target), snapshot: name }, signal, from);
    undo.add('remove a snapshot', () => driver.snapshots.delete(spec, { ...refOf(target), snapshot: name }));
  }

  /** The volume may have been changed or renamed while this request waited for the lock. */
  private async current({ volume, snapshot }: Source): Promise<Source> {
    return this.store.read((view) => {
      const found = getStorageVolume(view, volume);
      const wanted = snapshot === undefined ? undefined : findVolumeSnapshot(view, found.id, snapshot.name);
      if (snapshot !== undefined && wanted === undefined) throw notFound('Storage pool volume not found', coded('missing volume'));
      return { volume: found, snapshot: wanted };
    });
  }
}

/** Where the volume's content, or that of a snapshot, is copied from. */
const sourcesOf =
  (source: UsablePool, volume: StorageVolumeRecord, target: UsablePool) =>
  (snapshot: string | undefined): Promise<CopySource> =>
    copySource(source, snapshot === undefined ? refOf(volume) : { ...refOf(volume), snapshot }, target);
