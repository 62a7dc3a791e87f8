import { createHash } from 'node:crypto';
import { type Checksum, crc32c, makeCrc32 } from '@incus/base/crc32.js';
import { notInS3, S3Error } from './s3-error.js';
import type { S3Request } from './s3-request.js';

export interface Digest {
  update(bytes: Buffer): unknown;
  digest(): Buffer;
}

const crc32 = makeCrc32(0xedb88320);

function ofCrc32(checksum: Checksum): Digest {
  let value = 0;
  return {
    update: (bytes) => (value = checksum(bytes, value)),
    digest: () => Buffer.from(value.toString(16).padStart(8, '0'), 'hex'),
  };
}

const CRC64_TABLE = Array.from({ length: 256 }, (_, byte) => {
  let crc = BigInt(byte);
  for (let bit = 0; bit < 8; bit++) crc = (crc >> 1n) ^ ((crc & 1n) * 0x9a6c9329ac4bc9b5n);
  return crc;
});
const CRC64_HIGH = Int32Array.from(CRC64_TABLE, (crc) => Number(crc >> 32n));
const CRC64_LOW = Int32Array.from(CRC64_TABLE, (crc) => Number(crc & 0xffffffffn));

/** CRC-64/NVME, the default of the AWS CLI. It works on two halves, because BigInt is slow. */
function crc64(): Digest {
  const state = Int32Array.of(-1, -1);
  return {
    update(bytes) {
      let [high = 0, low = 0] = state;
      for (let at = 0; at < bytes.length; at++) {
        const index = (low ^ (bytes[at] as number)) & 0xff;
        low = ((low >>> 8) | (high << 24)) ^ (CRC64_LOW[index] as number);
        high = (high >>> 8) ^ (CRC64_HIGH[index] as number);
      }
      state.set([high, low]);
    },
    digest: () => Buffer.from(state.map((half) => ~half).buffer).swap32(),
  };
}

const DIGESTS = new Map<string, () => Digest>([
  ['content-md5', () => createHash('md5')],
  ['x-amz-checksum-crc32', () => ofCrc32(crc32)],
  ['x-amz-checksum-crc32c', () => ofCrc32(crc32c)],
  ['x-amz-checksum-crc64nvme', crc64],
  ['x-amz-checksum-sha1', () => createHash('sha1')],
  ['x-amz-checksum-sha256', () => createHash('sha256')],
]);

/** Whether a header holds a checksum of the content, in Base64. */
export const isChecksumHeader = (name: string): boolean =>
  name === 'content-md5' || /^x-amz-checksum-(?!(mode|type|algorithm)$)/.test(name);

/** @throws S3Error for an unknown algorithm */
export function digestFor(header: string): Digest {
  const create = DIGESTS.get(header);
  if (create === undefined) throw notInS3(`the checksum ${header}`);
  return create();
}

export const ALGORITHMS = ['crc32', 'crc32c', 'crc64nvme', 'sha1', 'sha256'] as const;
export const CHECKSUM_TYPES = ['FULL_OBJECT', 'COMPOSITE'] as const;
export type Algorithm = (typeof ALGORITHMS)[number];
export type ChecksumType = (typeof CHECKSUM_TYPES)[number];

const HEADER = 'x-amz-checksum-';

/** The checksum that clients get with an object or a part. */
export interface ObjectChecksum {
  readonly algorithm: Algorithm;
  /** Base64. A composite one, which is made from the checksums of the parts, ends in a hyphen and their number. */
  readonly value: string;
}

/** @param text The name of a header, or the value of `x-amz-checksum-algorithm`. @throws S3Error for an unknown algorithm */
export function algorithmOf(text: string): Algorithm {
  const algorithm = ALGORITHMS.find((one) => one === text.toLowerCase().replace(HEADER, ''));
  if (algorithm === undefined) throw notInS3(`the checksum ${text}`);
  return algorithm;
}

/** The algorithm with which the client wants the server to compute a checksum. @throws S3Error */
export function requestedAlgorithm({ headers }: Pick<S3Request, 'headers'>): Algorithm | undefined {
  const text = headers.get(`${HEADER}algorithm`);
  return text ? algorithmOf(text) : undefined;
}

/** @throws S3Error */
export function requestedType({ headers }: Pick<S3Request, 'headers'>): ChecksumType | undefined {
  const text = headers.get(`${HEADER}type`);
  const type = CHECKSUM_TYPES.find((one) => one === text?.toUpperCase());
  if (text && type === undefined) throw new S3Error('InvalidRequest', 'x-amz-checksum-type must be FULL_OBJECT or COMPOSITE');
  return type;
}

export const digestOf = (algorithm: Algorithm): Digest => digestFor(`${HEADER}${algorithm}`);
export const typeOf = ({ value }: ObjectChecksum): ChecksumType => (value.includes('-') ? 'COMPOSITE' : 'FULL_OBJECT');
export const fieldOf = (algorithm: Algorithm): string => `Checksum${algorithm.toUpperCase()}`;

export const partHeaders = (checksum: ObjectChecksum | undefined): Record<string, string> =>
  checksum === undefined ? {} : { [`${HEADER}${checksum.algorithm}`]: checksum.value };
export const objectHeaders = (checksum: ObjectChecksum | undefined): Record<string, string> =>
  checksum === undefined ? {} : { ...partHeaders(checksum), [`${HEADER}type`]: typeOf(checksum) };
export const partFields = (checksum: ObjectChecksum | undefined): Record<string, string> =>
  checksum === undefined ? {} : { [fieldOf(checksum.algorithm)]: checksum.value };
export const objectFields = (checksum: ObjectChecksum | undefined): Record<string, string> =>
  checksum === undefined ? {} : { ...partFields(checksum), ChecksumType: typeOf(checksum) };

/** Computes the checksum of an object that is joined from parts: that of its bytes, or the composite one of its parts' checksums. */
export class JoinedChecksum {
  private readonly whole: Digest | undefined;
  private readonly composite: Digest | undefined;
  private part: Digest | undefined;
  private count = 0;

  /** @param type Not every client says it. Then it is the one that gives `expected`. */
  constructor(
    private readonly algorithm: Algorithm,
    type: ChecksumType | undefined,
    private readonly expected?: string,
  ) {
    if (type !== 'COMPOSITE') this.whole = digestOf(algorithm);
    if (type !== 'FULL_OBJECT') [this.composite, this.part] = [digestOf(algorithm), digestOf(algorithm)];
  }

  update(bytes: Buffer): void {
    this.whole?.update(bytes);
    this.part?.update(bytes);
  }

  endPart(): void {
    this.count++;
    if (this.part === undefined) return;
    this.composite?.update(this.part.digest());
    this.part = digestOf(this.algorithm);
  }

  /** Call it once. @throws S3Error */
  end(): ObjectChecksum {
    const { algorithm, expected } = this;
    const values = [
      this.whole?.digest().toString('base64'),
      this.composite && `${this.composite.digest().toString('base64')}-${this.count}`,
    ];
    // Some clients leave out the number of parts.
    const value = values.find(
      (one) => one !== undefined && (expected === undefined || [expected, `${expected}-${this.count}`].includes(one)),
    );
    if (value === undefined) throw new S3Error('BadDigest', `The object does not match ${HEADER}${algorithm}`);
    return { algorithm, value };
  }
}
