import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault, invalid } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import type { StorageVolumesPost } from '@incus/api/storage/storage-volume.js';
import { parseByteSize } from '@incus/api/values/units.js';
import { requireShortLists } from '@incus/api/values/list-limits.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import { getStoragePool } from '@incus/db/repositories/storage/storage-pools.repository.js';
import {
  insertVolumeSnapshot,
  listVolumeSnapshots,
  type NewStorageVolumeSnapshot,
} from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import {
  findStorageVolume,
  getStorageVolume,
  insertStorageVolume,
  type StorageVolumeRecord,
} from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import { diskBytesOf } from '@incus/drivers/disk/disk-file.js';
import { withPoolPresets } from '@incus/drivers/storage/config/volume-config.js';
import type { MigrationHeader } from '@incus/drivers/storage/transport/migration-messages.js';
import { suitableTypes, type TransferScope } from '@incus/drivers/storage/contract/transfers.js';
import type { TransferType } from '@incus/drivers/storage/transport/volume-transfer.js';
import { type Caller, link } from '../../core/access/caller.js';
import { demandVolumeRefresh } from '../../core/access/referenced-objects.js';
import { clock } from '../../core/clock.js';
import type { MigrationIndex } from '../migration/migration-index.js';
import { dialledOperation, type MigrationLink } from '../migration/migration-link.js';
import { Migrations } from '../migration/migrations.js';
import { acceptOffer, offeredSnapshots } from '../migration/negotiation.js';
import { progressOn } from '../migration/transfer-progress.js';
import type { Operation } from '../../core/operations/operation.js';
import { StoreOf } from '../../core/store.port.js';
import { knownConfig } from '../core/known-config.js';
import { compareSnapshots, NO_DIFFERENCE, snapshotTime } from '../snapshots/compare-snapshots.js';
import { Snapshots } from '../snapshots/snapshots.js';
import { checkFree, requestedContent, volumeEvent } from '../custom-volumes/custom-volumes.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { refOf, specOf, type OwnVolume } from '../core/volume-names.js';
import { VolumeSnapshotKind, refreshRecord } from '../volume-snapshots/volume-snapshot-kind.js';
import { volumeSnapshotEvent } from '../custom-volumes/volume-snapshot-render.js';
import { VolumeLocks } from '../custom-volumes/volume-locks.js';
import { adviceOnUsers, isUsedByRunning, requireNoSavedUser } from '../core/volume-users.js';
import { travelTypes } from './volume-travel.js';
import { admitArrivingVolume } from '@incus/db/repositories/admission/admission.js';
import { requireSnapshotsAllowed } from '@incus/db/repositories/admission/project-rules.js';
import type { Undo } from '@incus/base/undo.js';
import { coded } from '@incus/base/standard-refusal.js';
import { reconcileVolumeSize } from '../core/disk-size-setting.js';
import { refuseDependent } from '../core/dependent-rules.js';
import { ChangeRunner } from '../../core/changes/change-runner.js';
import { countedSizeStep } from '../core/counted-size.js';

type Arriving = Omit<NewStorageVolumeSnapshot, 'volumeId' | 'config' | 'description'>;

interface Agreement {
  readonly type: TransferType;
  readonly index: MigrationIndex;
}

/** Incus sends times in nanoseconds for volumes, and in seconds for instances. */
const NANOSECONDS = 1_000_000;

/** The target of a migration of a custom volume from another server, ours or a stock one. */
@Injectable()
export class VolumeSinkService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(VolumeLocks) private readonly locks: VolumeLocks,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(Migrations) private readonly migrations: Migrations,
    @Inject(Snapshots) private readonly snapshots: Snapshots,
    @Inject(VolumeSnapshotKind) private readonly kind: VolumeSnapshotKind,
  ) {}

  /** Clients pass on the source's keys. Its arguments for `mkfs` could name files of this host. @throws Fault before any operation is made */
  begin(caller: Caller, pool: string, post: StorageVolumesPost): Promise<Operation> {
    const { 'block.create_options': _foreign, ...config } = post.config;
    return this.beginFromMember(caller, pool, { ...post, config });
  }

  /** As {@link begin}, for a source in this cluster, which keeps all its keys. @param move Set if the source itself moves here. */
  async beginFromMember(caller: Caller, pool: string, post: StorageVolumesPost, move?: IncomingMove): Promise<Operation> {
    const contentType = requestedContent(post);
    const { mode = '' } = post.source;
    if (mode !== 'pull' && mode !== 'push') throw new Fault('not-implemented', `Mode '${mode}' not implemented`);
    const dialled = mode === 'pull' ? dialledOperation(post.source) : undefined;
    const usable = this.mounts.usable(pool);
    travelTypes(usable, contentType);
    requireShortLists([post.config]);
    this.mounts.requireKnownToMembers(post.config);
    usable.driver.volumes.validate('custom', post.config, post.name, contentType);
    const { target, existing } = await this.store.read((view) => {
      const nodeId = this.mounts.memberId(view);
      getStoragePool(view, nodeId, pool);
      if (post.source.refresh) demandVolumeRefresh(view, caller, pool, post.name);
      const project = move?.to.project ?? effectiveProject(view, caller.project, 'storage.volumes');
      const target: OwnVolume = { pool, project, type: 'custom', name: post.name, nodeId, contentType };
      return { target, existing: findStorageVolume(view, target) };
    });
    if (existing !== undefined && !post.source.refresh) throw conflict('Volume by that name already exists', coded('name-taken'));
    this.locks.daemonVolumes.refuseUse(target);
    if (existing !== undefined && existing.contentType !== contentType)
      throw invalid('Source and target volumes have different content types');
    const take = { caller, post, target, move };
    return this.migrations.receive(caller, {
      description: mode === 'push' ? 'Creating storage volume' : 'Copying storage volume',
      project: caller.project,
      resources: { storage_volumes: [link(caller.project, 'storage-pools', pool, 'volumes', 'custom', post.name)] },
      dialled,
      failure: 'Error transferring storage volume',
      receive: (peer, running, signal) =>
        this.locks.run(target, () =>
          existing === undefined ? this.receiveNew(take, peer, running, signal) : this.receiveAgain(take, peer, running, signal),
        ),
    });
  }

  private async receiveNew(
    { caller, post, target, move }: Take,
    peer: MigrationLink,
    operation: Operation,
    signal: AbortSignal,
  ): Promise<void> {
    this.store.readNow((view) => checkFree(view, target));
    const pool = this.mounts.usable(target.pool);
    const offer = await peer.receiveHeader();
    const snapshots = post.source.volume_only ? [] : arriving(offer);
    const { type, index } = await this.agree(peer, offer, target, snapshots, { refresh: false, withSnapshots: snapshots.length > 0 });
    // A stream brings its own format.
    const presets = Object.entries(pool.spec.config).filter(
      ([key]) => type.method !== 'zfs' || !/^volume\.(block\.|zfs\.block_mode)/.test(key),
    );
    const config = sizedAs(offer, withPoolPresets(Object.fromEntries(presets), 'custom', post.config, target.contentType), target);
    if (move === undefined) this.store.readNow((view) => admitArrivingVolume(view, { ...target, config }, snapshots.length));
    const apply = async (): Promise<void> => {
      const order = { channel: peer.fs, type, snapshots: snapshots.map(({ name }) => name), refresh: false, twice: false, signal };
      await pool.driver.transfers.receive(pool.spec, specOf({ ...target, config }), {
        ...order,
        diskBytesMax: largestDisk(offer),
        onProgress: progressOn(operation, target.name),
      });
    };
    const rows = async (tx: Tx): Promise<void> => {
      const nodeId = this.mounts.memberId(tx);
      const createdAt = clock.timestamp();
      await insertStorageVolume(tx, { ...target, nodeId, description: post.description, createdAt, config });
      const { id: volumeId } = getStorageVolume(tx, target);
      for (const snapshot of snapshots)
        await insertVolumeSnapshot(tx, { ...snapshot, volumeId, ...this.described(target, index, snapshot) });
      tx.emit(volumeEvent(caller, 'storage-volume-created', target, { type: 'custom' }));
    };
    await this.changes.run([
      { records: [{ kind: 'volume-creation', volume: target }], apply, rows: move?.rows(config, snapshots) ?? rows },
      countedSizeStep(this.store, pool, { ...target, config }),
      // A source that has failed or restarted keeps its volume, and may have written to it since.
      ...(move === undefined ? [] : [{ rows: async () => peer.requireOpen() }]),
    ]);
  }

  /** A refresh replaces files and snapshots, and keeps the volume's configuration. */
  private async receiveAgain(
    { caller, post, target }: Take,
    peer: MigrationLink,
    operation: Operation,
    signal: AbortSignal,
  ): Promise<void> {
    const pool = this.mounts.usable(target.pool);
    const { volume, has } = this.store.readNow((view) => {
      requireNoSavedUser(view, target);
      if (isUsedByRunning(view, target))
        throw new Fault(
          'internal',
          `Cannot refresh custom volume used by running instances${adviceOnUsers(view, target)}`,
          coded('in-use'),
        );
      const found: StorageVolumeRecord = getStorageVolume(view, target);
      refuseDependent(view, found, 'A refresh is');
      return { volume: found, has: listVolumeSnapshots(view, found.id) };
    });
    const offer = await peer.receiveHeader();
    const offered = arriving(offer);
    const compared = post.source.volume_only
      ? NO_DIFFERENCE
      : compareSnapshots(offered, has, { excludeOlder: post.source.refresh_exclude_older });
    this.store.readNow((view) => requireSnapshotsAllowed(view, target.project, compared.missing.length));
    const snapshotSteps = await this.snapshots.planRefresh(caller, this.kind, volume, compared);
    const snapshots = compared.missing;
    const withSnapshots = offered.length > 0 && !post.source.volume_only;
    const { type, index } = await this.agree(peer, offer, target, snapshots, { refresh: true, withSnapshots });
    const ref = refOf(target);
    const apply = async (undo: Undo): Promise<void> => {
      const order = { channel: peer.fs, type, snapshots: snapshots.map(({ name }) => name), refresh: true, twice: false, signal };
      undo.add('put the former content back', () => pool.driver.volumes.undoRestore(pool.spec, ref));
      await pool.driver.transfers.receive(pool.spec, specOf(volume), {
        ...order,
        diskBytesMax: largestDisk(offer),
        onProgress: progressOn(operation, target.name),
      });
    };
    const rows = async (tx: Tx): Promise<void> => {
      for (const snapshot of snapshots) {
        await insertVolumeSnapshot(tx, { ...snapshot, volumeId: volume.id, ...this.described(target, index, snapshot) });
        tx.emit(volumeSnapshotEvent(caller, 'storage-volume-snapshot-created', target, snapshot.name, { type: 'custom' }));
      }
    };
    await this.changes.runFor({ kind: 'volume', action: 'restore', object: volume, caller }, [
      ...snapshotSteps,
      { records: [refreshRecord(target, compared)], apply, rows },
      countedSizeStep(this.store, pool, volume),
    ]);
    await reconcileVolumeSize(this.store, pool, volume);
  }

  private async agree(
    peer: MigrationLink,
    offer: MigrationHeader,
    target: OwnVolume,
    snapshots: readonly Arriving[],
    scope: TransferScope,
  ): Promise<Agreement> {
    const { contentType } = target;
    const pool = this.mounts.usable(target.pool);
    return acceptOffer(peer, offer, {
      types: await suitableTypes(pool, refOf(target), travelTypes(pool, contentType), scope),
      snapshots: snapshots.map(({ name }) => name),
      refresh: scope.refresh,
      volumeSize: offer.volumeSize,
      check: (index) => {
        // A source of another content type would send a disk in place of files.
        const sent = index.volume.contentType ?? contentType;
        if (sent !== contentType) throw invalid(`The source volume has content type ${quote(sent)}`);
      },
    });
  }

  /** Keys that the pool does not know are left out: the source may be of another kind. */
  private described(
    target: OwnVolume,
    index: MigrationIndex,
    { name }: Arriving,
  ): Pick<NewStorageVolumeSnapshot, 'description' | 'config'> {
    const { driver } = this.mounts.usable(target.pool);
    const { description, config } = index.snapshots.get(name) ?? index.volume;
    // A stock source says here how large the snapshot is.
    const { size, ...others } = config;
    const given = size === '0' ? others : config;
    const known = knownConfig(driver, target, given);
    this.mounts.requireKnownToMembers(known);
    return { description, config: known };
  }
}

/** The rows of a volume that keeps its ID, instead of new ones. */
export interface IncomingMove {
  readonly to: OwnVolume;
  rows(config: ConfigMap, snapshots: readonly { readonly name: string }[]): (tx: Tx) => Promise<void>;
}

interface Take {
  readonly move: IncomingMove | undefined;
  readonly caller: Caller;
  readonly post: StorageVolumesPost;
  readonly target: OwnVolume;
}

const arriving = (offer: MigrationHeader): Arriving[] =>
  offeredSnapshots(offer).map(({ name, createdAtS }) => {
    // A double cannot hold these nanoseconds exactly: the error is a few hundred in either direction.
    const ms = Math.round(createdAtS / NANOSECONDS);
    const isTime = ms > 0 && ms < 8.64e15;
    return { name, createdAt: isTime ? new Date(ms).toISOString() : snapshotTime(clock.nowMs()), expiresAt: undefined };
  });

/** A snapshot may be larger than the disk is now. Nobody says how large an ISO image is. */
const largestDisk = ({ volumeSize = 0, snapshots }: MigrationHeader): number | undefined =>
  volumeSize > 0 ? Math.max(volumeSize, ...snapshots.map(({ config }) => parseByteSize(config['size'] ?? ''))) : undefined;

/** A disk keeps the source's size, whatever size was requested. */
function sizedAs({ volumeSize = 0 }: MigrationHeader, config: ConfigMap, { contentType }: OwnVolume): ConfigMap {
  const isKnown = contentType === 'block' && volumeSize > 0;
  return isKnown && diskBytesOf(config) !== volumeSize ? { ...config, size: String(volumeSize) } : config;
}
