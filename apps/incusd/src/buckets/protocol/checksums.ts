import { createHash } from 'node:crypto';
import { type Checksum, crc32c, makeCrc32 } from '@incus/base/crc32.js';
import { notInS3, S3Error } from './s3-error.js';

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

/** Verifies a checksum of an object that is joined from parts: that of its bytes, or the composite one of its parts' checksums. */
export class JoinedChecksum {
  private readonly whole: Digest;
  private readonly composite: Digest;
  private part: Digest | undefined;

  /** @param type `x-amz-checksum-type`, which not every client sends. @throws S3Error for an unknown algorithm */
  constructor(
    private readonly header: string,
    private readonly expected: string,
    type: string | undefined,
  ) {
    [this.whole, this.composite] = [digestFor(header), digestFor(header)];
    if (type !== 'FULL_OBJECT') this.part = digestFor(header);
  }

  update(bytes: Buffer): void {
    this.whole.update(bytes);
    this.part?.update(bytes);
  }

  endPart(): void {
    if (this.part === undefined) return;
    this.composite.update(this.part.digest());
    this.part = digestFor(this.header);
  }

  /** @throws S3Error */
  verify(): void {
    const digests = this.part === undefined ? [this.whole] : [this.whole, this.composite];
    // A composite checksum may end in the number of parts.
    if (!digests.some((one) => one.digest().toString('base64') === this.expected.replace(/-\d+$/, '')))
      throw new S3Error('BadDigest', `The object does not match ${this.header}`);
  }
}
