import { Inject, Injectable } from '@nestjs/common';
import { backupNameError, requireName } from '@incus/api/values/names.js';
import type { StorageVolumeBackup, StorageVolumeBackupPost, StorageVolumeBackupsPost } from '@incus/api/storage/storage-volume.js';
import { type BackupRecord, volumeBackups } from '@incus/db/repositories/storage/exports.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { type Caller, link } from '../../core/access/caller.js';
import type { Operation, OperationShown } from '../../core/operations/operation.js';
import { defaultCompression } from '../exports/export-rules.js';
import { Exports } from '../exports/exports.js';
import type { DirectDownload } from '../exports/direct-download.js';
import { StreamedExports } from '../exports/streamed-exports.js';
import { requireAllowed } from '../core/restrictions.js';
import { StoreOf } from '../../core/store.port.js';
import { findVolume } from '../custom-volumes/custom-volumes.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { addressOf, type NamedVolume, projectOfVolume, requireCustom } from '../core/volume-names.js';
import { VolumeExportKind } from './volume-export-kind.js';
import { renderVolumeExport } from './volume-export-render.js';

/** Backups of custom volumes, as requests name them. */
@Injectable()
export class VolumeExportsService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(VolumeExportKind) private readonly kind: VolumeExportKind,
    @Inject(Exports) private readonly exports: Exports,
    @Inject(StreamedExports) private readonly streamed: StreamedExports,
  ) {}

  async list(caller: Caller, named: NamedVolume): Promise<StorageVolumeBackup[]> {
    requireCustom(named);
    return this.store.read((view) => {
      const volume = this.volume(caller, view, named);
      return volumeBackups.list(view, volume.id).map(renderVolumeExport);
    });
  }

  async get(caller: Caller, named: NamedVolume, name: string): Promise<StorageVolumeBackup> {
    return renderVolumeExport((await this.find(caller, named, name)).backup);
  }

  /** The file. It may be removed any time: open it at once. */
  async export(caller: Caller, named: NamedVolume, name: string): Promise<string> {
    const { volume } = await this.find(caller, named, name);
    return this.exports.export(caller, this.kind, volume, name);
  }

  async create(caller: Caller, named: NamedVolume, post: StorageVolumeBackupsPost, download?: DirectDownload): Promise<Operation> {
    requireCustom(named);
    const volume = await this.store.read((view) => {
      requireAllowed(view, projectOfVolume(view, caller.project, 'custom'), 'backup');
      return this.volume(caller, view, named);
    });
    const compression = post.compression_algorithm || this.store.readNow((view) => defaultCompression(view));
    const { name, expires_at: expiresAt, volume_only: withoutSnapshots, optimized_storage: optimized } = post;
    const wanted = { name, expiresAt, compression, withoutSnapshots, optimized };
    const streamed = this.streamed.begin(
      { caller, kind: this.kind, owner: volume, wanted, shown: shown(caller, named) },
      download,
      post.target,
    );
    return streamed ?? this.exports.create(caller, this.kind, volume, wanted, (backup) => shown(caller, named, backup));
  }

  async rename(caller: Caller, named: NamedVolume, name: string, post: StorageVolumeBackupPost): Promise<Operation> {
    requireName(backupNameError, post.name);
    const { volume } = await this.find(caller, named, name);
    // Incus' own way to name it here.
    return this.exports.rename(caller, this.kind, volume.id, name, post.name, shown(caller, named, `${volume.name}/${name}`));
  }

  async remove(caller: Caller, named: NamedVolume, name: string): Promise<Operation> {
    const { volume } = await this.find(caller, named, name);
    return this.exports.remove(caller, this.kind, volume.id, name, shown(caller, named, name));
  }

  private async find(
    caller: Caller,
    named: NamedVolume,
    name: string,
  ): Promise<{ readonly volume: StorageVolumeRecord; readonly backup: BackupRecord }> {
    requireCustom(named);
    return this.store.read((view) => {
      const volume = this.volume(caller, view, named);
      return { volume, backup: volumeBackups.get(view, volume.id, name) };
    });
  }

  private volume(caller: Caller, view: View, named: NamedVolume): StorageVolumeRecord {
    return findVolume(view, this.mounts.memberId(view), caller.project, named);
  }
}

function shown({ project }: Caller, named: NamedVolume, backup?: string): OperationShown {
  const address = addressOf(named);
  const backups = backup === undefined ? undefined : { backups: [link(project, ...address, 'backups', backup)] };
  return { project, resources: { storage_volumes: [link(project, ...address)], ...backups } };
}
