import { pipeline } from 'node:stream/promises';
import { Inject, Injectable } from '@nestjs/common';
import { notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { volumeBackups } from '@incus/db/repositories/storage/exports.repository.js';
import { findVolumeById, type StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { type BackupLayout, CUSTOM_DISK_LAYOUT, CUSTOM_FILES_LAYOUT } from '@incus/drivers/image/backup/backup-layout.js';
import { requireDisk } from '@incus/drivers/disk/disk-file.js';
import { createReadStream, createWriteStream } from '@incus/drivers/host/lanes/streams.js';
import type { ExportPlace } from '../core/export-place.js';
import { volumeOwner } from '../core/owner-key.js';
import type { ExportKind, PackOrder } from '../exports/export-kind.js';
import { type PackedVolume, packVolume } from '../exports/volume-archive.js';
import { StoreOf } from '../../core/store.port.js';
import { activePath } from '../core/usable-pool.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { addressOf, refOf, volumePlace } from '../core/volume-names.js';
import { StillReads } from '../custom-volumes/still-reads.js';
import { VolumeLocks } from '../custom-volumes/volume-locks.js';
import { describeVolume } from './volume-export-render.js';

/** The layout of a custom volume in a backup, unless it is an ISO. */
export const layoutOf = ({ contentType }: Pick<StorageVolumeRecord, 'contentType'>): BackupLayout =>
  contentType === 'block' ? CUSTOM_DISK_LAYOUT : CUSTOM_FILES_LAYOUT;

/** The parts of backups that are specific to custom volumes. */
@Injectable()
export class VolumeExportKind implements ExportKind<StorageVolumeRecord> {
  readonly event = 'storage-volume-backup';
  readonly table = volumeBackups;
  readonly key = volumeOwner;
  readonly texts = {
    create: 'Creating custom volume backup',
    rename: 'Renaming custom volume backup',
    remove: 'Deleting custom volume backup',
    failure: 'Create volume backup',
  };

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(VolumeLocks) private readonly locks: VolumeLocks,
    @Inject(StillReads) private readonly reads: StillReads,
  ) {}

  owner(view: View, id: number): StorageVolumeRecord {
    const volume = findVolumeById(view, id);
    if (volume === undefined) throw notFound('Storage pool volume not found', coded('missing volume'));
    return volume;
  }

  place(volume: StorageVolumeRecord): ExportPlace {
    return volumePlace(volume);
  }

  changesMember({ location }: StorageVolumeRecord): boolean {
    return location === '';
  }

  pool({ pool }: StorageVolumeRecord): string {
    return pool;
  }

  shown({ pool, project, name }: StorageVolumeRecord): string {
    return `${pool}/${project}/${name}`;
  }

  address(volume: StorageVolumeRecord): readonly string[] {
    return addressOf(volume);
  }

  createdContext({ type }: StorageVolumeRecord): Readonly<Record<string, unknown>> {
    return { type };
  }

  isStreaming({ pool }: StorageVolumeRecord): boolean {
    return this.mounts.usable(pool).driver.backups !== undefined;
  }

  /** No snapshot may be created or deleted until this ends. */
  pack(volume: StorageVolumeRecord, order: PackOrder): Promise<void> {
    return this.locks.run(volume, () => this.packNow(volume, order), { onlyReads: true });
  }

  private async packNow(volume: StorageVolumeRecord, order: PackOrder): Promise<void> {
    this.locks.daemonVolumes.refuseUse(volume);
    const pool = this.mounts.usable(volume.pool);
    if (volume.contentType === 'iso') {
      // The file as it was imported, without what fills its last block.
      const disk = await requireDisk(await activePath(pool, refOf(volume)));
      const content = createReadStream(disk, { end: Number(volume.config['size']) - 1 });
      return order.sink?.(content) ?? pipeline(content, createWriteStream(order.target, { mode: 0o600 }));
    }
    const config = await this.store.read((view) => describeVolume(view, this.owner(view, volume.id), order.withSnapshots));
    const snapshots = config.volume_snapshots.map((snapshot) => snapshot.name);
    const index = { name: volume.name, type: 'custom', snapshots, config } as const;
    const atInstant: PackedVolume['atInstant'] = (read) => this.reads.run({ volumes: [volume], signal: order.signal }, read);
    await packVolume(pool, { ref: refOf(volume), layout: layoutOf(volume), index, description: undefined, atInstant }, order);
  }
}
