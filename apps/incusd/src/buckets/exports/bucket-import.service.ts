import type { Readable } from 'node:stream';
import { Inject, Injectable } from '@nestjs/common';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { requireRoomForKeys } from '@incus/db/repositories/storage/storage-bucket-keys.repository.js';
import { readBucketBackupIndex } from '@incus/drivers/image/backup/backup-unpack.js';
import { sizeOf } from '@incus/drivers/storage/config/volume-config.js';
import type { Caller } from '../../access/caller.js';
import type { Operation } from '../../operations/operation.js';
import { Uploads } from '../../storage/exports/uploads.js';
import { knownConfig } from '../../storage/core/known-config.js';
import { completedKey } from '../core/bucket-checks.js';
import { BucketCreation } from '../core/bucket-creation.js';
import type { NamedBucket } from '../core/bucket-names.js';
import { BucketStorages } from '../core/bucket-storages.js';
import { chargeOfObjects } from '../objects/bucket-space.js';
import { archivedObjects } from './bucket-archive.js';
import { bucketOperation } from './bucket-exports.service.js';

/** Raises `size` if the objects exceed it: it may have been lowered, and Incus counts differently. The project's limits still apply. */
async function withRoomFor(file: string, config: ConfigMap, signal: AbortSignal): Promise<ConfigMap> {
  const size = sizeOf(config);
  if (size === undefined) return config;
  const needed = await chargeOfObjects(archivedObjects(file, signal));
  return needed <= size ? config : { ...config, size: `${Math.ceil(needed / 1024 ** 2)}MiB` };
}

/** Creates buckets from uploaded backups, with the keys that they had. */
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
      const backup = await readBucketBackupIndex(file, caller.signal);
      const validate = (_: unknown, judged: ConfigMap): void => this.storages.of(pool).validate({ pool, name: '', config: judged });
      const config = knownConfig({ volumes: { validate } }, { type: 'bucket', name: '' }, backup.config);
      const bucket = await this.creation.plan(caller, pool, { name: name || backup.name, description: backup.description, config });
      requireRoomForKeys(backup.keys.length);
      const keys = backup.keys.map(completedKey);
      return {
        ...bucketOperation(caller, bucket),
        description: 'Restoring bucket backup',
        failure: 'Create bucket from backup',
        cancellable: true,
        run: async (signal) => {
          const fitting = { ...bucket, config: await withRoomFor(file, bucket.config, signal) };
          await this.creation.create(caller, fitting, { keys, objects: archivedObjects(file, signal) }, signal);
        },
      };
    });
  }
}
