import { Inject, Injectable } from '@nestjs/common';
import { conflict, invalid, messageOf } from '@incus/base/fault.js';
import { STORED_FORMATS } from '@incus/base/stored-formats.js';
import type { Undo } from '@incus/base/undo.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import type { BucketName, BucketRecord } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import { sizeOf } from '@incus/drivers/storage/config/volume-config.js';
import type { VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { mkdir } from '@incus/drivers/host/lanes/files.js';
import { writeFormatFile } from '../../../core/config/format-file.js';
import { PoolMounts } from '../../pools/pool-mounts.js';
import { walkKeys } from '../objects/key-walk.js';
import { type Attributes, checkedAttributes, type ObjectMeta } from '../objects/object-meta.js';
import { requireKey } from '../objects/object-names.js';
import { ObjectStore } from '../objects/object-store.js';
import { bytesOf, textOf } from '../protocol/s3-request.js';
import { bucketRef } from './bucket-names.js';
import type { BucketSpec, BucketStorage, CarriedObject } from './bucket-storage.js';
import { OpenBuckets } from './open-buckets.js';
import { withChecksum } from '../objects/object-staging.js';
import { typeOf } from '../protocol/checksums.js';

const MIB = 1024 ** 2;

/**
 * The S3 server enforces `size` itself. The volume also holds a second copy of an object that is being joined or replaced, and the file
 * system's own data.
 */
export function volumeOfBucket(bucket: BucketSpec): VolumeSpec {
  const bytes = sizeOf(bucket.config);
  const size: ConfigMap = bytes === undefined ? {} : { size: `${Math.ceil((2.1 * bytes) / MIB) + 16}MiB` };
  return { ...bucketRef(bucket), config: { ...bucket.config, ...size } };
}

/** The volumes of the buckets of this member. The rows are the caller's task. */
@Injectable()
export class LocalBuckets {
  constructor(
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(OpenBuckets) private readonly open: OpenBuckets,
  ) {}

  /** @throws Fault `conflict` if a bucket of this name has data but no row. A failed creation would remove it. */
  async requireFree(bucket: BucketName): Promise<void> {
    const { driver, spec } = this.mounts.usable(bucket.pool);
    if (await driver.volumes.exists(spec, bucketRef(bucket)))
      throw conflict(`The storage pool has data of a bucket ${quote(bucket.name)} that the database lacks. Run "incus admin recover"`);
  }

  async create(bucket: BucketSpec, objects: AsyncIterable<CarriedObject> | undefined, undo: Undo, signal: AbortSignal): Promise<void> {
    const { driver, spec } = this.mounts.usable(bucket.pool);
    // The rows of a former bucket of this name may have gone with the membership in a cluster.
    await this.open.whileClosed(bucket, () =>
      driver.volumes.create(spec, volumeOfBucket(bucket), signal, async (directory) => {
        const store = await ObjectStore.open(directory, signal, 'bulk');
        await mkdir(store.data, { mode: 0o700 });
        await writeFormatFile(directory, { bucket: STORED_FORMATS.bucket });
        if (objects === undefined) return;
        store.space.limit = sizeOf(bucket.config);
        for await (const { key, content, attributes, modifiedAt, checksum } of objects) {
          requireKey(key);
          // The parts of a composite checksum are unknown here, so the object gets one of its bytes.
          const expected = checksum !== undefined && typeOf(checksum) === 'FULL_OBJECT' ? { key, value: checksum.value } : undefined;
          await store.write(key, withChecksum(content, checksum?.algorithm, expected), { attributes, modifiedAt });
        }
      }),
    );
    undo.add('remove the volume of the bucket', () => this.remove(bucket));
  }

  async update(bucket: BucketRecord, config: ConfigMap, undo: Undo): Promise<void> {
    const { driver, spec } = this.mounts.usable(bucket.pool);
    const [before, after] = [volumeOfBucket(bucket), volumeOfBucket({ ...bucket, config })];
    await driver.volumes.update(spec, after, before.config);
    undo.add('restore the configuration of the volume', () => driver.volumes.update(spec, before, after.config));
    const [from = Infinity, to = Infinity] = [sizeOf(before.config), sizeOf(after.config)];
    if (from === to) return;
    const resize = (): Promise<void> => driver.volumes.setSize(spec, after);
    // A file system on a block device is unmounted to shrink it.
    await (to < from ? this.open.whileClosed(bucket, resize) : resize());
    undo.add('restore the size of the volume', () => driver.volumes.setSize(spec, before));
  }

  /** Resolves when the S3 process has the committed keys and sizes. */
  syncSetup(): Promise<void> {
    return this.open.syncSetup();
  }

  remove(bucket: BucketName): Promise<void> {
    const { driver, spec } = this.mounts.usable(bucket.pool);
    return this.open.whileClosed(bucket, () => driver.volumes.delete(spec, bucketRef(bucket)));
  }

  /** As {@link read}, while the bucket is closed to all others. */
  readAlone(bucket: BucketRecord, signal: AbortSignal, work: (objects: AsyncIterable<CarriedObject>) => Promise<void>): Promise<void> {
    return this.open.whileClosed(bucket, async () => {
      const objects = objectsOf(await this.open.storeOf(bucket, signal), signal);
      try {
        await work(objects);
      } finally {
        await objects.return(undefined);
      }
    });
  }

  read(bucket: BucketRecord, signal: AbortSignal, work: Parameters<BucketStorage['read']>[2], atInstant = false): Promise<void> {
    return this.open[atInstant ? 'readAtInstant' : 'read'](bucket, signal, async (store, ending) => {
      const objects = objectsOf(store, ending);
      try {
        await work(objects, ending);
      } finally {
        await objects.return(undefined);
      }
    });
  }
}

/** Incus has wider limits. A backup that no import accepts would be noticed too late. @throws Fault `invalid` */
function importable(key: string, meta: ObjectMeta): Attributes {
  try {
    requireKey(key);
    return checkedAttributes(meta);
  } catch (error) {
    throw invalid(`The object ${quote(key)} cannot be exported: ${messageOf(error)}. Replace it, or rename its files in the storage pool`);
  }
}

async function* objectsOf(store: ObjectStore, signal: AbortSignal): AsyncGenerator<CarriedObject> {
  for await (const bytes of walkKeys(store.data, { prefix: '', after: '', isShallow: false, isUncached: true, signal })) {
    const key = textOf(bytes);
    if (bytesOf(key) !== bytes) throw invalid(`The key ${quote(key)} is not valid UTF-8. Rename its file in the storage pool`);
    const object = await store.read(key);
    // A client has deleted it since the walk.
    if (object === undefined) continue;
    const { meta } = object;
    try {
      const content = { bytes: meta.size, chunks: object.content(signal) };
      yield { key, content, attributes: importable(key, meta), modifiedAt: new Date(meta.last_modified), checksum: meta.checksum };
    } finally {
      await object.close();
    }
  }
}
