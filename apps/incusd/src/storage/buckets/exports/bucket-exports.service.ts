import { Inject, Injectable } from '@nestjs/common';
import type { StorageBucketBackup, StorageBucketBackupsPost } from '@incus/api/storage/storage-bucket.js';
import { backupNameError, requireName } from '@incus/api/values/names.js';
import { type BackupRecord, bucketBackups } from '@incus/db/repositories/storage/exports.repository.js';
import type { BucketRecord } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { type Caller, link } from '../../../core/access/caller.js';
import type { Operation, OperationShown } from '../../../core/operations/operation.js';
import { PoolMounts } from '../../pools/pool-mounts.js';
import { StoreOf } from '../../../core/store.port.js';
import { defaultCompression } from '../../exports/export-rules.js';
import { Exports } from '../../exports/exports.js';
import type { DirectDownload } from '../../exports/direct-download.js';
import { StreamedExports } from '../../exports/streamed-exports.js';
import { requireAllowed } from '../../core/restrictions.js';
import { bucketAddress, type NamedBucket, requestedBucket } from '../core/bucket-names.js';
import { renderBucketBackup } from '../core/bucket-render.js';
import { BucketExportKind } from './bucket-export-kind.js';

/** Backups of buckets, as requests name them. */
@Injectable()
export class BucketExportsService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(BucketExportKind) private readonly kind: BucketExportKind,
    @Inject(Exports) private readonly exports: Exports,
    @Inject(StreamedExports) private readonly streamed: StreamedExports,
  ) {}

  async list(caller: Caller, named: NamedBucket): Promise<StorageBucketBackup[]> {
    return this.store.read((view) => bucketBackups.list(view, this.bucket(view, caller, named).id).map(renderBucketBackup));
  }

  async get(caller: Caller, named: NamedBucket, name: string): Promise<StorageBucketBackup> {
    return renderBucketBackup((await this.find(caller, named, name)).backup);
  }

  /** The file. It may be removed any time: open it at once. */
  async export(caller: Caller, named: NamedBucket, name: string): Promise<string> {
    return this.exports.export(caller, this.kind, (await this.find(caller, named, name)).bucket, name);
  }

  async create(caller: Caller, named: NamedBucket, post: StorageBucketBackupsPost, download?: DirectDownload): Promise<Operation> {
    const { owner, compression } = await this.store.read((view) => {
      const found = this.bucket(view, caller, named);
      requireAllowed(view, found.project, 'backup');
      return { owner: found, compression: post.compression_algorithm || defaultCompression(view) };
    });
    const wanted = { name: post.name, expiresAt: post.expires_at, compression, withoutSnapshots: false, optimized: false };
    const streamed = this.streamed.begin({ caller, kind: this.kind, owner, wanted, shown: bucketOperation(caller, named) }, download);
    return streamed ?? this.exports.create(caller, this.kind, owner, wanted, (backup) => bucketOperation(caller, named, backup));
  }

  async rename(caller: Caller, named: NamedBucket, name: string, newName: string): Promise<Operation> {
    requireName(backupNameError, newName);
    const { bucket } = await this.find(caller, named, name);
    return this.exports.rename(caller, this.kind, bucket.id, name, newName, bucketOperation(caller, named, name));
  }

  async remove(caller: Caller, named: NamedBucket, name: string): Promise<Operation> {
    const { bucket } = await this.find(caller, named, name);
    return this.exports.remove(caller, this.kind, bucket.id, name, bucketOperation(caller, named, name));
  }

  private find(
    caller: Caller,
    named: NamedBucket,
    name: string,
  ): Promise<{ readonly bucket: BucketRecord; readonly backup: BackupRecord }> {
    return this.store.read((view) => {
      const bucket = this.bucket(view, caller, named);
      return { bucket, backup: bucketBackups.get(view, bucket.id, name) };
    });
  }

  private bucket(view: View, caller: Caller, named: NamedBucket): BucketRecord {
    return requestedBucket(view, this.mounts.memberId(view), caller, named);
  }
}

export function bucketOperation({ project }: Caller, named: NamedBucket, backup?: string): OperationShown {
  const address = bucketAddress(named);
  const backups = backup === undefined ? undefined : { backups: [link(project, ...address, 'backups', backup)] };
  return { project, resources: { storage_buckets: [link(project, ...address)], ...backups } };
}
