import { createHash, randomUUID } from 'node:crypto';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { clock } from '../../clock.js';
import type { JoinedChecksum } from '../protocol/checksums.js';
import { S3Error } from '../protocol/s3-error.js';
import { type Attributes, attributesOf, type ObjectMeta, parseStored, type UploadInfo, UploadSchema } from './object-meta.js';
import { UPLOADS } from './object-names.js';
import { type Content, contentOf } from './object-staging.js';
import type { ObjectStore, WriteOptions } from './object-store.js';
import { isReal, readSmall } from './plain-files.js';

export interface Upload {
  readonly id: string;
  readonly key: string;
}

export interface NamedPart {
  readonly number: number;
  readonly etag: string;
}

/** What the client says about the joined object. */
export interface Expected {
  readonly bytes?: number | undefined;
  readonly checksums?: readonly JoinedChecksum[];
}

export const PARTS_MAX = 10_000;
/** Their list is made in memory. */
const UPLOADS_MAX = 10_000;
const ID = /^[0-9a-f-]{36}$/;

const infoKey = (id: string): string => `${UPLOADS}/${id}/upload.json`;
const partKey = (id: string, number: number): string => `${UPLOADS}/${id}/part-${String(number).padStart(5, '0')}`;
const invalidPart = (number: number): S3Error => new S3Error('InvalidPart', `Part ${number} is missing or has a different ETag`);

/** An upload and its parts are objects below `.uploads/ID`, so they are written as safely and count against the size. */
export class MultipartUploads {
  constructor(private readonly store: ObjectStore) {}

  /** @returns Its ID. */
  async begin(key: string, attributes: Attributes): Promise<string> {
    if ((await this.namesIn(UPLOADS)).length >= UPLOADS_MAX)
      throw new S3Error('InvalidRequest', `The bucket has ${UPLOADS_MAX} unfinished multipart uploads. Complete or abort some`);
    const id = randomUUID();
    await this.store.write(infoKey(id), contentOf(JSON.stringify({ key, ...attributes, initiated: clock.timestamp() })));
    return id;
  }

  async list(): Promise<(Upload & { readonly initiated: string })[]> {
    const found = [];
    for (const id of await this.namesIn(UPLOADS)) {
      const info = await this.find(id);
      if (info !== undefined) found.push({ id, key: info.key, initiated: info.initiated });
    }
    return found;
  }

  writePart(upload: Upload, number: number, content: Content): Promise<ObjectMeta> {
    return this.store.write(partKey(upload.id, number), content, { precondition: async () => void (await this.get(upload)) });
  }

  async parts(upload: Upload, after: number, count: number): Promise<{ parts: (ObjectMeta & NamedPart)[]; isTruncated: boolean }> {
    await this.get(upload);
    const names = await this.namesIn(`${UPLOADS}/${upload.id}`);
    const numbers = names.map((name) => Number(/^part-(\d{5})$/.exec(name)?.[1])).filter((number) => number > after);
    const parts = [];
    for (const number of numbers.sort((a, b) => a - b).slice(0, count)) {
      const meta = await this.store.describe(partKey(upload.id, number));
      if (meta !== undefined) parts.push({ ...meta, number });
    }
    return { parts, isTruncated: numbers.length > count };
  }

  /** The parts stay until the object is published, so the request can be repeated after a failure. */
  complete(
    upload: Upload,
    parts: readonly NamedPart[],
    precondition: WriteOptions['precondition'],
    signal: AbortSignal,
    expected: Expected = {},
  ): Promise<ObjectMeta> {
    return this.store.locked(`upload ${upload.id}`, async () => {
      const attributes = attributesOf(await this.get(upload));
      const md5 = createHash('md5');
      let bytes = 0;
      for (const [at, { number, etag }] of parts.entries()) {
        if (number <= (parts[at - 1]?.number ?? 0)) throw new S3Error('InvalidPartOrder', 'The parts must be in ascending order');
        const meta = await this.store.describe(partKey(upload.id, number));
        if (meta?.etag !== etag) throw invalidPart(number);
        md5.update(etag, 'hex');
        bytes += meta.size;
      }
      if ((expected.bytes ?? bytes) !== bytes)
        throw new S3Error('InvalidRequest', `The parts have ${bytes} bytes, but x-amz-mp-object-size is ${expected.bytes}`);
      const chunks = this.joined(upload.id, parts, expected.checksums ?? [], signal);
      const options = { attributes, etag: `${md5.digest('hex')}-${parts.length}`, precondition, isPrepaid: true };
      const meta = await this.store.write(upload.key, { bytes, chunks }, options);
      await this.discard(upload.id);
      return meta;
    });
  }

  abort(upload: Upload): Promise<void> {
    return this.store.locked(`upload ${upload.id}`, async () => {
      await this.get(upload);
      await this.discard(upload.id);
    });
  }

  /** The description goes last: after a crash the upload is still listed, and can be aborted again. */
  private async discard(id: string): Promise<void> {
    await this.store.removeDirectory(`${UPLOADS}/${id}`, 'upload.json');
  }

  private async *joined(
    id: string,
    parts: readonly NamedPart[],
    checksums: readonly JoinedChecksum[],
    signal: AbortSignal,
  ): AsyncGenerator<Buffer> {
    for (const { number, etag } of parts) {
      const part = await this.store.read(partKey(id, number));
      try {
        if (part?.meta.etag !== etag) throw invalidPart(number);
        for await (const piece of part.content(signal)) {
          for (const checksum of checksums) checksum.update(piece);
          yield piece;
        }
        for (const checksum of checksums) checksum.endPart();
      } finally {
        await part?.close();
      }
    }
    for (const checksum of checksums) checksum.verify();
  }

  private async get({ id, key }: Upload): Promise<UploadInfo> {
    const info = await this.find(id);
    if (info?.key !== key) throw new S3Error('NoSuchUpload', 'The multipart upload does not exist');
    return info;
  }

  private async find(id: string): Promise<UploadInfo | undefined> {
    const path = join(this.store.data, infoKey(id));
    return ID.test(id) && (await isReal(path)) ? parseStored(UploadSchema, (await readSmall(path)) ?? '') : undefined;
  }

  private async namesIn(name: string): Promise<string[]> {
    return (await ifPresent(readdir(join(this.store.data, name)))) ?? [];
  }
}
