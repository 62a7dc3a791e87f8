import { createHash, randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { readdir } from '@incus/drivers/host/lanes/files.js';
import { clock } from '../../../core/clock.js';
import { type ChecksumType, JoinedChecksum, type ObjectChecksum } from '../protocol/checksums.js';
import { S3Error } from '../protocol/s3-error.js';
import { type Attributes, attributesOf, type ObjectMeta, parseStored, type UploadInfo, UploadSchema } from './object-meta.js';
import { UPLOADS } from './object-names.js';
import { type Content, contentOf, withChecksum } from './object-staging.js';
import type { ObjectStore, WriteOptions } from './object-store.js';
import { isReal, readSmall } from './plain-files.js';

export interface Upload {
  readonly id: string;
  readonly key: string;
}

export interface NamedPart {
  readonly number: number;
  readonly etag: string;
  readonly checksum?: ObjectChecksum | undefined;
}

/** What the client says about the joined object. */
export interface Expected {
  readonly bytes?: number | undefined;
  readonly checksum?: ObjectChecksum | undefined;
  readonly type?: ChecksumType | undefined;
}

export const PARTS_MAX = 10_000;
/** Their list is made in memory. */
const UPLOADS_MAX = 10_000;
const ID = /^[0-9a-f-]{36}$/;

const infoKey = (id: string): string => `${UPLOADS}/${id}/upload.json`;
const partKey = (id: string, number: number): string => `${UPLOADS}/${id}/part-${String(number).padStart(5, '0')}`;
const invalidPart = (number: number): S3Error =>
  new S3Error('InvalidPart', `Part ${number} is missing or has a different ETag or checksum`);

/** An upload and its parts are objects below `.uploads/ID`, so they are written as safely and count against the size. */
export class MultipartUploads {
  constructor(private readonly store: ObjectStore) {}

  /** @returns Its ID. */
  async begin(key: string, attributes: Attributes, checksum?: UploadInfo['checksum']): Promise<string> {
    if ((await this.namesIn(UPLOADS)).length >= UPLOADS_MAX)
      throw new S3Error('InvalidRequest', `The bucket has ${UPLOADS_MAX} unfinished multipart uploads. Complete or abort some`);
    const id = randomUUID();
    await this.store.write(infoKey(id), contentOf(JSON.stringify({ key, ...attributes, checksum, initiated: clock.timestamp() })));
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

  async writePart(upload: Upload, number: number, given: Content): Promise<ObjectMeta> {
    const content = withChecksum(given, (await this.get(upload)).checksum?.algorithm);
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

  /** The parts stay until the object is published, so the request can be repeated after a failure. The object names its upload, so it can after a success, too. */
  complete(
    upload: Upload,
    parts: readonly NamedPart[],
    precondition: WriteOptions['precondition'],
    signal: AbortSignal,
    expected: Expected = {},
  ): Promise<ObjectMeta> {
    return this.store.locked(`upload ${upload.id}`, async () => {
      const md5 = parts.reduce((hash, part) => hash.update(Buffer.from(part.etag, 'hex')), createHash('md5'));
      const joinedEtag = `${md5.digest('hex')}-${parts.length}`;
      const present = await this.store.describe(upload.key);
      if (present?.upload_id === upload.id && present.etag === joinedEtag) {
        // A crash may have left the parts.
        if ((await this.find(upload.id)) !== undefined) await this.discard(upload.id);
        return present;
      }
      const info = await this.get(upload);
      let bytes = 0;
      for (const [at, { number, etag, checksum }] of parts.entries()) {
        if (number <= (parts[at - 1]?.number ?? 0)) throw new S3Error('InvalidPartOrder', 'The parts must be in ascending order');
        const meta = await this.store.describe(partKey(upload.id, number));
        if (meta?.etag !== etag) throw invalidPart(number);
        if (checksum !== undefined && checksum.algorithm === meta.checksum?.algorithm && checksum.value !== meta.checksum.value)
          throw invalidPart(number);
        bytes += meta.size;
      }
      if ((expected.bytes ?? bytes) !== bytes)
        throw new S3Error('InvalidRequest', `The parts have ${bytes} bytes, but x-amz-mp-object-size is ${expected.bytes}`);
      const joined = joinedChecksum(info, expected);
      const content = { bytes, chunks: this.joined(upload.id, parts, joined, signal), checksum: () => joined?.end() };
      const options = { attributes: attributesOf(info), etag: joinedEtag, uploadId: upload.id, precondition, isPrepaid: true };
      const meta = await this.store.write(upload.key, content, options);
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
    checksum: JoinedChecksum | undefined,
    signal: AbortSignal,
  ): AsyncGenerator<Buffer> {
    for (const { number, etag } of parts) {
      const part = await this.store.read(partKey(id, number));
      try {
        if (part?.meta.etag !== etag) throw invalidPart(number);
        for await (const piece of part.content(signal)) {
          checksum?.update(piece);
          yield piece;
        }
        checksum?.endPart();
      } finally {
        await part?.close();
      }
    }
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

/** The completion can name a checksum, although the upload began without one. */
function joinedChecksum({ checksum: chosen }: UploadInfo, { checksum, type }: Expected): JoinedChecksum | undefined {
  if (checksum !== undefined) return new JoinedChecksum(checksum.algorithm, type, checksum.value);
  return chosen && new JoinedChecksum(chosen.algorithm, type ?? chosen.type);
}
