import { createHash } from 'node:crypto';
import { S3Error } from './s3-error.js';
import { cut } from './s3-request.js';
import { type Proof, sha256 } from './signature.js';

const LINE_BYTES_MAX = 256;
const TRAILER_LINES_MAX = 16;
/** Each chunk takes time. S3 wants 8 KiB in each, but some clients send whatever their source gives them, so only the average is limited. */
const AVERAGE_BYTES_MIN = 1024;
const FREE_CHUNKS = 256;
const TRAILER_SIGNATURE = 'x-amz-trailer-signature';

const incomplete = (): S3Error => new S3Error('IncompleteBody', 'The aws-chunked body is malformed or ends early');
const forged = (): S3Error => new S3Error('SignatureDoesNotMatch', 'The signature of a chunk does not match');

/** Holds at most one piece of the source, whatever size a chunk claims to have. */
class Reader {
  private held: Buffer = Buffer.alloc(0);

  constructor(private readonly source: AsyncIterator<Buffer>) {}

  /** Empty at the end. */
  async some(bytesMax: number): Promise<Buffer> {
    while (this.held.length === 0) {
      const next = await this.source.next();
      if (next.done === true) break;
      this.held = next.value;
    }
    const piece = this.held.subarray(0, bytesMax);
    this.held = this.held.subarray(piece.length);
    return piece;
  }

  /** Without its line break. Undefined at the end. */
  async line(): Promise<string | undefined> {
    let line = '';
    while (!line.endsWith('\n')) {
      const piece = await this.some(this.held.subarray(0, LINE_BYTES_MAX).indexOf('\n') + 1 || 1);
      if (piece.length === 0 && line === '') return undefined;
      line += piece.toString('latin1');
      if (piece.length === 0 || line.length > LINE_BYTES_MAX) throw incomplete();
    }
    return line.replace(/\r?\n$/, '');
  }
}

/**
 * Decodes `Content-Encoding: aws-chunked`. Bytes are passed on before their signature is checked, so they count only after the end.
 * @param verify Undefined: the chunks are not signed.
 * @param trailers Gets the headers that follow the content.
 * @throws S3Error
 */
export async function* decodeChunks(
  source: AsyncIterable<Buffer>,
  verify: Proof['verifyNext'],
  trailers: Map<string, string>,
): AsyncGenerator<Buffer> {
  const reader = new Reader(source[Symbol.asyncIterator]());
  for (let count = 0, total = 0; ; count++) {
    const [, size, signature = ''] = /^([0-9a-f]{1,10})(?:;chunk-signature=([0-9a-f]{64}))?$/i.exec((await reader.line()) ?? '') ?? [];
    if (size === undefined) throw incomplete();
    const bytes = Number.parseInt(size, 16);
    total += bytes;
    if (bytes > 0 && count > FREE_CHUNKS + total / AVERAGE_BYTES_MIN)
      throw new S3Error('InvalidChunkSizeError', 'The chunks of the body are too small. Send at least 8 KiB in each');
    const hash = createHash('sha256');
    for (let left = bytes; left > 0;) {
      const piece = await reader.some(left);
      if (piece.length === 0) throw incomplete();
      if (verify !== undefined) hash.update(piece);
      left -= piece.length;
      yield piece;
    }
    if (verify?.('PAYLOAD', hash.digest('hex'), signature) === false) throw forged();
    if (bytes === 0) return await readTrailers(reader, verify, trailers);
    if ((await reader.line()) !== '') throw incomplete();
  }
}

async function readTrailers(reader: Reader, verify: Proof['verifyNext'], trailers: Map<string, string>): Promise<void> {
  for (let count = 0, line = await reader.line(); line !== undefined; line = await reader.line()) {
    if (++count > TRAILER_LINES_MAX) throw incomplete();
    const [name, value] = cut(line, ':');
    if (line !== '') trailers.set(name.toLowerCase(), value.trim());
  }
  if (verify === undefined || trailers.size === 0) return;
  const signed = [...trailers].flatMap(([name, value]) => (name === TRAILER_SIGNATURE ? [] : [`${name}:${value}\n`]));
  if (!verify('TRAILER', sha256(signed.join('')), trailers.get(TRAILER_SIGNATURE) ?? '')) throw forged();
}
