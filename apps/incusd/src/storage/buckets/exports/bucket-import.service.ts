import type { Readable } from 'node:stream';
import { Inject, Injectable } from '@nestjs/common';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { requireRoomForKeys } from '@incus/db/repositories/storage/storage-bucket-keys.repository.js';
import { readBucketBackupIndex } from '@incus/drivers/image/backup/backup-unpack.js';
import { sizeOf } from '@incus/drivers/storage/config/volume-config.js';
import type { BackedUpBucket } from '@incus/drivers/documents/backup-index.js';
import type { Caller } from '../../../core/access/caller.js';
import type { Operation } from '../../../core/operations/operation.js';
import { Uploads } from '../../exports/uploads.js';
import { knownConfig } from '../../core/known-config.js';
import { completedKey } from '../core/bucket-checks.js';
import { BucketCreation } from '../core/bucket-creation.js';
import type { NamedBucket } from '../core/bucket-names.js';
import { BucketStorages } from '../core/bucket-storages.js';
import { chargeOfObjects } from '../objects/bucket-space.js';
import { archivedObjects } from './bucket-archive.js';
import { bucketOperation } from './bucket-exports.service.js';
import type { CarriedObject } from '../core/bucket-storage.js';
import { S3Error } from '../protocol/s3-error.js';

/** Raises `size` if the objects exceed it: it may have been lowered, and Incus counts differently. The project's limits still apply. */
async function withRoomFor(objects: () => AsyncIterable<CarriedObject>, config: ConfigMap): Promise<ConfigMap> {
  const size = sizeOf(config);
  if (size === undefined) return config;
  const needed = await chargeOfObjects(objects());
  return needed <= size ? config : { ...config, size: `${Math.ceil(needed / 1024 ** 2)}MiB` };
}

/** Creates buckets from uploaded backups and those in repositories, with the keys that they had. */
@Injectable()
export class BucketImportService {
  constructor(
    @Inject(BucketStorages) private readonly storages: BucketStorages,
    @Inject(BucketCreation) private readonly creation: BucketCreation,
    @Inject(Uploads) private readonly uploads: Uploads,
  ) {}

  /** @param name Empty: as in the backup. */
  async begin(caller: Caller, { pool, name }: NamedBucket, body: Readable): Promise<Operation> {
    this.creation.requirePool(pool);
    return this.uploads.receive(caller, body, async (file) => {
      const { bucket, keys } = await this.plan(caller, { pool, name }, await readBucketBackupIndex(file, caller.signal));
      return {
        ...bucketOperation(caller, bucket),
        description: 'Restoring bucket backup',
        failure: 'Create bucket from backup',
        cancellable: true,
        run: async (signal) => {
          const fitting = { ...bucket, config: await withRoomFor(() => archivedObjects(file, signal), bucket.config) };
          await this.creation.create(caller, fitting, { keys, objects: archivedObjects(file, signal) }, signal);
        },
      };
    });
  }

  /** @param objects Each call reads the backup again. That is slow, so they are counted only if they do not fit. */
  async createFrom(
    caller: Caller,
    named: NamedBucket,
    backup: BackedUpBucket,
    objects: () => AsyncIterable<CarriedObject>,
    signal: AbortSignal,
  ): Promise<void> {
    const { bucket, keys } = await this.plan(caller, named, backup);
    try {
      await this.creation.create(caller, bucket, { keys, objects: objects() }, signal);
    } catch (error) {
      const config = error instanceof S3Error && error.code === 'QuotaExceeded' ? await withRoomFor(objects, bucket.config) : bucket.config;
      if (config === bucket.config) throw error;
      await this.creation.create(caller, { ...bucket, config }, { keys, objects: objects() }, signal);
    }
  }

  private async plan(caller: Caller, { pool, name }: NamedBucket, backup: BackedUpBucket) {
    this.creation.requirePool(pool);
    const validate = (_: unknown, judged: ConfigMap): void => this.storages.of(pool).validate({ pool, name: '', config: judged });
    const config = knownConfig({ volumes: { validate } }, { type: 'bucket', name: '' }, backup.config);
    const bucket = await this.creation.plan(caller, pool, { name: name || backup.name, description: backup.description, config });
    requireRoomForKeys(backup.keys.length);
    return { bucket, keys: backup.keys.map(completedKey) };
  }
}
