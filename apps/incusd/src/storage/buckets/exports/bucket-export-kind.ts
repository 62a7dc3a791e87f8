import { Inject, Injectable } from '@nestjs/common';
import { bucketBackups } from '@incus/db/repositories/storage/exports.repository.js';
import { listBucketKeys } from '@incus/db/repositories/storage/storage-bucket-keys.repository.js';
import { type BucketRecord, getBucketById } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { descriptionYaml } from '@incus/drivers/documents/description-yaml.js';
import { packTar } from '@incus/drivers/image/packing/image-pack.js';
import { PoolMounts } from '../../pools/pool-mounts.js';
import { StoreOf } from '../../../core/store.port.js';
import type { ExportPlace } from '../../core/export-place.js';
import type { ExportKind, PackOrder } from '../../exports/export-kind.js';
import { bucketOwner } from '../../core/owner-key.js';
import { bucketAddress, bucketPlace } from '../core/bucket-names.js';
import { renderBucket } from '../core/bucket-render.js';
import { BucketStorages } from '../core/bucket-storages.js';
import { archiveEntries } from './bucket-archive.js';

type Reader = (entries: () => AsyncIterable<Buffer>, signal: AbortSignal) => Promise<void>;

/** The parts of backups that are specific to buckets. */
@Injectable()
export class BucketExportKind implements ExportKind<BucketRecord> {
  readonly event = 'storage-bucket-backup';
  readonly table = bucketBackups;
  readonly key = bucketOwner;
  readonly owner = getBucketById;
  readonly texts = {
    create: 'Creating bucket backup',
    rename: 'Renaming bucket backup',
    remove: 'Deleting bucket backup',
    failure: 'Create bucket backup',
  };

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(BucketStorages) private readonly storages: BucketStorages,
  ) {}

  place(bucket: BucketRecord): ExportPlace {
    return bucketPlace(bucket);
  }

  holder(view: View, { nodeId }: BucketRecord): number | undefined {
    return nodeId === null ? this.mounts.memberId(view) : undefined;
  }

  address(bucket: BucketRecord): readonly string[] {
    return bucketAddress(bucket);
  }

  pool({ pool }: BucketRecord): string {
    return pool;
  }

  shown({ pool, project, name }: BucketRecord): string {
    return `${pool}/${project}/${name}`;
  }

  createdContext(): Readonly<Record<string, unknown>> {
    return {};
  }

  isStreaming(): boolean {
    return false;
  }

  async pack({ id }: BucketRecord, order: PackOrder): Promise<void> {
    // tar adds only the end of the archive.
    const pack: Reader = (entries, signal) => packTar(['--files-from=/dev/null'], { ...order, signal, before: entries });
    await this.read(id, order.signal, pack, true);
  }

  /** Passes the entries of the archive to `work`. Clients keep writing. Without `atInstant`, each object is packed as it is then. */
  read(id: number, signal: AbortSignal, work: Reader, atInstant = false): Promise<void> {
    const { bucket, keys } = this.store.readNow((view) => ({ bucket: getBucketById(view, id), keys: listBucketKeys(view, id) }));
    const { name, pool } = bucket;
    const config = { bucket: renderBucket(bucket, ''), bucket_keys: keys };
    const index = descriptionYaml({ name, backend: this.mounts.usable(pool).driver.definition.name, pool, type: 'bucket', config });
    return this.storages.of(pool).read(bucket, signal, (objects, ending) => work(() => archiveEntries(index, objects), ending), atInstant);
  }
}
