import { Inject, Injectable } from '@nestjs/common';
import { notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { StorageVolumePostTarget } from '@incus/api/storage/storage-volume.js';
import {
  findVolumeSnapshot,
  type StorageVolumeSnapshotRecord,
} from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import { findVolumeById, type StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { VolumeBackupConfig } from '@incus/drivers/documents/backup-index.js';
import { diskBytesIn } from '@incus/drivers/disk/disk-file.js';
import type { MigratedSnapshot } from '@incus/drivers/storage/transport/migration-messages.js';
import { suitableTypes } from '@incus/drivers/storage/contract/transfers.js';
import { type Caller, link } from '../../core/access/caller.js';
import { demandVolumeFiles } from '../../core/access/referenced-objects.js';
import { dialledOperation, type MigrationLink } from '../migration/migration-link.js';
import { Migrations } from '../migration/migrations.js';
import { offerVolume } from '../migration/negotiation.js';
import { progressOn } from '../migration/transfer-progress.js';
import type { Operation } from '../../core/operations/operation.js';
import { StoreOf } from '../../core/store.port.js';
import { findVolume } from '../custom-volumes/custom-volumes.js';
import { activePath, type UsablePool } from '../core/usable-pool.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { describeVolume } from '../volume-exports/volume-export-render.js';
import { addressOf, type NamedVolume, refOf, requireCustom } from '../core/volume-names.js';
import { StillReads } from '../custom-volumes/still-reads.js';
import { VolumeLocks } from '../custom-volumes/volume-locks.js';
import { travelTypes } from './volume-travel.js';
import { VolumeDeparture } from './volume-departure.js';

interface Sent {
  readonly volume: StorageVolumeRecord;
  /** Undefined: the volume itself. */
  readonly snapshot: StorageVolumeSnapshotRecord | undefined;
}

interface Wish {
  /** Undefined or null: the target dials us. */
  readonly target: StorageVolumePostTarget | null | undefined;
  readonly volumeOnly: boolean;
  /** The target is a member that takes the volume's row. */
  readonly departs?: boolean;
}

/** The source of a migration of a custom volume to another server, for targets of ours and stock ones. */
@Injectable()
export class VolumeSourceService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(VolumeLocks) private readonly locks: VolumeLocks,
    @Inject(Migrations) private readonly migrations: Migrations,
    @Inject(VolumeDeparture) private readonly departure: VolumeDeparture,
    @Inject(StillReads) private readonly reads: StillReads,
  ) {}

  /** @throws Fault before any operation is made */
  async begin(caller: Caller, named: NamedVolume, snapshotName: string | undefined, wish: Wish): Promise<Operation> {
    requireCustom(named);
    const sent = await this.store.read((view): Sent => {
      demandVolumeFiles(view, caller, caller.project, named.pool, named.name);
      const volume = findVolume(view, this.mounts.memberId(view), caller.project, named);
      const snapshot = snapshotName === undefined ? undefined : findVolumeSnapshot(view, volume.id, snapshotName);
      if (snapshotName !== undefined && snapshot === undefined) throw notFound('Storage pool volume not found', coded('missing volume'));
      return { volume, snapshot };
    });
    this.locks.daemonVolumes.refuseUse(sent.volume);
    travelTypes(this.mounts.usable(named.pool), sent.volume.contentType);
    const address = addressOf(named);
    const resources: Record<string, string[]> =
      snapshotName === undefined
        ? { storage_volumes: [link(caller.project, ...address)] }
        : { storage_volume_snapshots: [link(caller.project, ...address, 'snapshots', snapshotName)] };
    if (wish.departs === true) await this.departure.check(sent.volume);
    return this.migrations.send(caller, {
      description: 'Migrating storage volume',
      project: caller.project,
      resources,
      dialled: wish.target ? dialledOperation(wish.target) : undefined,
      // No snapshot may be created or deleted until this ends.
      send: (peer, running, signal) => {
        const send = (): Promise<void> => this.send(sent, wish, peer, running, signal);
        return wish.departs === true ? this.departure.run(sent.volume, send) : this.locks.run(sent.volume, send, { onlyReads: true });
      },
    });
  }

  private async send(given: Sent, wish: Wish, peer: MigrationLink, operation: Operation, signal: AbortSignal): Promise<void> {
    const { volume, snapshot } = this.current(given);
    const pool = this.mounts.usable(volume.pool);
    const withSnapshots = snapshot === undefined && !wish.volumeOnly;
    const config = await this.sized(
      pool,
      this.store.readNow((view) => describeVolume(view, volume, withSnapshots)),
      volume,
    );
    const ref = refOf(volume);
    const from = snapshot === undefined ? ref : { ...ref, snapshot: snapshot.name };
    const accepted = await offerVolume(peer, {
      types: await suitableTypes(pool, ref, travelTypes(pool, volume.contentType), { refresh: false, withSnapshots }),
      snapshots: config.volume_snapshots.map(migrated),
      volumeSize: volume.contentType === 'filesystem' ? 0 : await diskBytesIn(await activePath(pool, from)),
      index: (isWanted) => ({
        Volume: snapshot === undefined ? config.volume : { ...config.volume, config: snapshot.config, description: snapshot.description },
        VolumeSnapshots: config.volume_snapshots.filter(isWanted),
      }),
    });
    const order = {
      channel: peer.fs,
      type: accepted.type,
      snapshots: accepted.snapshots,
      refresh: accepted.refresh,
      volumeOnly: !withSnapshots,
      // With backups.quiesce=false, instances keep writing to the volume.
      allowInconsistent: true,
      signal,
      onProgress: progressOn(operation, volume.name),
    };
    const send = (captured?: string): Promise<void> => pool.driver.transfers.send(pool.spec, from, { ...order, captured });
    // A pool that can capture a volume does so by itself.
    const isStill = snapshot !== undefined || wish.departs === true || volume.contentType === 'iso';
    if (isStill || (await pool.driver.snapshots.canCapture(pool.spec))) await send();
    else await this.reads.run({ volumes: [volume], signal }, (captures) => send(captures.find({ pool, ref })));
    await accepted.outcome;
  }

  /** The target has to know how large each disk is, to the byte: what the configuration says is rounded up. */
  private async sized(pool: UsablePool, described: VolumeBackupConfig, volume: StorageVolumeRecord): Promise<VolumeBackupConfig> {
    if (volume.contentType !== 'block') return described;
    const snapshots = described.volume_snapshots.map(async (one) => {
      const size = await diskBytesIn(await activePath(pool, { ...refOf(volume), snapshot: one.name }));
      return { ...one, config: { ...one.config, size: String(size) } };
    });
    return { ...described, volume_snapshots: await Promise.all(snapshots) };
  }

  /** The volume may have been changed or renamed while this request waited for the lock. */
  private current({ volume, snapshot }: Sent): Sent {
    return this.store.readNow((view) => {
      const found = findVolumeById(view, volume.id);
      if (found === undefined) throw notFound('Storage pool volume not found', coded('missing volume'));
      const wanted = snapshot === undefined ? undefined : findVolumeSnapshot(view, volume.id, snapshot.name);
      if (snapshot !== undefined && wanted === undefined) throw notFound('Storage pool volume not found', coded('missing volume'));
      return { volume: found, snapshot: wanted };
    });
  }
}

/** Incus sends times in nanoseconds for volumes, and in seconds for instances. */
const NANOSECONDS = 1_000_000;

const migrated = (snapshot: ReturnType<typeof describeVolume>['volume_snapshots'][number]): MigratedSnapshot => ({
  name: snapshot.name,
  config: snapshot.config,
  profiles: [],
  ephemeral: false,
  devices: {},
  architecture: 0,
  stateful: false,
  createdAtS: Date.parse(snapshot.created_at) * NANOSECONDS,
  lastUsedAtS: 0,
  expiresAtS: 0,
});
