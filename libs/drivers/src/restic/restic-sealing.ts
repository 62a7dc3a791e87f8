/**
 * restic's encryption (AES-256-CTR, then Poly1305-AES), for the repository that `served-repository.ts` makes up. That one exists only on
 * a private socket, so its key protects nothing: restic checks every blob against its hash, and encrypts it again with the real key.
 */
import { createCipheriv, randomBytes, scryptSync } from 'node:crypto';

/** The nonce before the text, and the tag after it. */
export const SEAL_BYTES = 32;

const PRIME = 2n ** 130n - 5n;
const CLAMP = 0x0ffffffc0ffffffc0ffffffc0fffffffn;

const numberOf = (bytes: Buffer): bigint => BigInt(`0x0${Buffer.from(bytes).reverse().toString('hex')}`);
const bytesOf = (value: bigint): Buffer => Buffer.from(BigInt.asUintN(128, value).toString(16).padStart(32, '0'), 'hex').reverse();
const padded = (block: Buffer): bigint => numberOf(block) + (1n << BigInt(8 * block.length));
const maskOf = (key: Buffer, nonce: Buffer): bigint => numberOf(createCipheriv('aes-128-ecb', key, null).update(nonce));

/** Poly1305 before its mask is added. It is slow. */
export function polynomial(r: bigint, text: Buffer): bigint {
  let sum = 0n;
  for (let at = 0; at < text.length; at += 16) sum = ((sum + padded(text.subarray(at, at + 16))) * (r & CLAMP)) % PRIME;
  return sum;
}

/** {@link polynomial} for r = 1, where it is the sum of the blocks, and fast. A chunk has at most 32 MiB. */
export class BlockSum {
  private sum = 0n;
  private rest: Buffer = Buffer.alloc(0);

  add(chunk: Buffer): void {
    const text = this.rest.length === 0 ? chunk : Buffer.concat([this.rest, chunk]);
    const whole = text.length - (text.length % 16);
    const view = new DataView(text.buffer, text.byteOffset, whole);
    let [a, b, c, d] = [0, 0, 0, 0];
    for (let at = 0; at < whole; at += 16) {
      a += view.getUint32(at, true);
      b += view.getUint32(at + 4, true);
      c += view.getUint32(at + 8, true);
      d += view.getUint32(at + 12, true);
    }
    this.sum += [a, b, c, d, whole / 16].reduce((sum, limb, index) => sum + (BigInt(limb) << BigInt(32 * index)), 0n);
    this.rest = text.subarray(whole);
  }

  get value(): bigint {
    return (this.sum + (this.rest.length === 0 ? 0n : padded(this.rest))) % PRIME;
  }
}

export class ThrowawayKey {
  private readonly encrypt = randomBytes(32);
  private readonly mac = randomBytes(16);
  /** Always the same, so that a file has the same hash each time it is sealed. */
  private readonly nonce = randomBytes(16);
  private readonly mask = maskOf(this.mac, this.nonce);

  async *seal(chunks: AsyncIterable<Buffer> | Iterable<Buffer>): AsyncGenerator<Buffer> {
    const cipher = createCipheriv('aes-256-ctr', this.encrypt, this.nonce);
    const sum = new BlockSum();
    yield this.nonce;
    for await (const chunk of chunks) {
      const text = cipher.update(chunk);
      sum.add(text);
      yield text;
    }
    yield bytesOf(sum.value + this.mask);
  }

  /** A file for the repository's directory `keys`. */
  keyFile(password: string): Buffer {
    const [salt, costs] = [randomBytes(64), { N: 16, r: 1, p: 1 }];
    const user = scryptSync(password, salt, 64, costs);
    const master = { mac: { k: this.mac.toString('base64'), r: bytesOf(1n).toString('base64') }, encrypt: this.encrypt.toString('base64') };
    const text = createCipheriv('aes-256-ctr', user.subarray(0, 32), this.nonce).update(JSON.stringify(master));
    const tag = bytesOf(polynomial(numberOf(user.subarray(48)), text) + maskOf(user.subarray(32, 48), this.nonce));
    const data = Buffer.concat([this.nonce, text, tag]).toString('base64');
    return Buffer.from(JSON.stringify({ kdf: 'scrypt', ...costs, salt: salt.toString('base64'), data }));
  }
}
