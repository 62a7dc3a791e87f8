import { randomBytes } from 'node:crypto';
import { Readable } from 'node:stream';
import { Fault } from '@incus/base/fault.js';
import { detectPacking } from '../archive/compression.js';
import { createReadStream } from '../../host/lanes/streams.js';
import { stat } from '../../host/lanes/files.js';
import { isLaneFault } from '../../host/lanes/lane.js';

export interface ExportRequest {
  readonly fingerprint: string;
  readonly type: 'container' | 'virtual-machine';
  readonly metadataPath: string;
  readonly rootfsPath: string | undefined;
  /** Of a multipart body. Default: a random one. */
  readonly boundary?: string;
}

/** A unified image is a plain file; the HTTP layer adds what belongs to files: ranges, dates. */
export interface SingleExport {
  readonly kind: 'single';
  readonly path: string;
  /** `FINGERPRINT.tar.xz`. */
  readonly filename: string;
  readonly sizeBytes: number;
  readonly modifiedMs: number;
}

/** A split image goes as one multipart body. */
export interface MultipartExport {
  readonly kind: 'multipart';
  readonly contentType: string;
  /** Known beforehand; stock Incus sends chunks without a length all the same. */
  readonly sizeBytes: number;
  /** Opens the body. To be called once; nothing is open before. */
  readonly body: () => Readable;
}

/** What `GET /1.0/images/{fingerprint}/export` sends. @throws Fault `internal` when a file is gone */
export async function prepareExport(request: ExportRequest): Promise<SingleExport | MultipartExport> {
  const metadata = await describeFile(request.metadataPath);
  const metadataName = `${request.fingerprint}${metadata.extension}`;
  if (request.rootfsPath === undefined) {
    const { sizeBytes, modifiedMs } = metadata;
    return { kind: 'single', path: request.metadataPath, filename: metadataName, sizeBytes, modifiedMs };
  }
  const rootfs = await describeFile(request.rootfsPath);
  const boundary = request.boundary ?? randomBytes(30).toString('hex');
  const rootfsPart = request.type === 'virtual-machine' ? 'rootfs.img' : 'rootfs';
  const heads = [
    partHead(boundary, true, 'metadata', `meta-${metadataName}`),
    partHead(boundary, false, rootfsPart, `${request.fingerprint}${rootfs.extension}`),
  ] as const;
  const tail = Buffer.from(`\r\n--${boundary}--\r\n`);
  const rootfsPath = request.rootfsPath;
  async function* pieces(): AsyncGenerator<Buffer> {
    yield heads[0];
    yield* createReadStream(request.metadataPath, { highWaterMark: CHUNK_BYTES }) as AsyncIterable<Buffer>;
    yield heads[1];
    yield* createReadStream(rootfsPath, { highWaterMark: CHUNK_BYTES }) as AsyncIterable<Buffer>;
    yield tail;
  }
  return {
    kind: 'multipart',
    contentType: `multipart/form-data; boundary=${boundary}`,
    sizeBytes: heads[0].length + metadata.sizeBytes + heads[1].length + rootfs.sizeBytes + tail.length,
    body: () => Readable.from(pieces(), { objectMode: false }),
  };
}

const CHUNK_BYTES = 256 * 1024;

function partHead(boundary: string, isFirst: boolean, name: string, filename: string): Buffer {
  return Buffer.from(
    `${isFirst ? '' : '\r\n'}--${boundary}\r\nContent-Disposition: form-data; name="${name}"; filename="${filename}"\r\nContent-Type: application/octet-stream\r\n\r\n`,
  );
}

/** An unknown packing only costs the file name its extension. */
async function describeFile(path: string): Promise<{ extension: string; sizeBytes: number; modifiedMs: number }> {
  try {
    const { size, mtimeMs } = await stat(path);
    const extension = await detectPacking(path).then(
      (packing) => packing.extension,
      (error: unknown) => {
        if (isLaneFault(error)) throw error;
        return '';
      },
    );
    return { extension, sizeBytes: size, modifiedMs: mtimeMs };
  } catch (cause) {
    if (isLaneFault(cause)) throw cause;
    throw new Fault('internal', 'Image files are missing', { path }, { cause });
  }
}
