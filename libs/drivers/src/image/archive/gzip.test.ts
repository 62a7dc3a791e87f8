import { execFileSync } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { gunzipSync } from 'node:zlib';
import { expect, test } from '@jest/globals';
import { gzip } from './gzip.js';

const MIB = 1024 ** 2;

async function packed(content: Buffer, chunkBytes = 65_536): Promise<Buffer> {
  const chunks = async function* (): AsyncGenerator<Buffer> {
    for (let at = 0; at < content.length; at += chunkBytes) yield content.subarray(at, at + chunkBytes);
  };
  return gathered(gzip(chunks(), 6));
}

async function gathered(chunks: AsyncIterable<Buffer>): Promise<Buffer> {
  const all: Buffer[] = [];
  for await (const chunk of chunks) all.push(chunk);
  return Buffer.concat(all);
}

/** Some of it repeats across the borders of blocks, some does not get smaller at all. */
const mixed = (): Buffer => {
  const noise = randomBytes(MIB + 17);
  return Buffer.concat([noise, Buffer.alloc(3 * MIB, 'a text that repeats. '), noise.subarray(-20_000), noise]);
};

test.each([
  ['nothing', Buffer.alloc(0)],
  ['a few bytes', Buffer.from('hello')],
  ['exactly one block', randomBytes(MIB)],
  ['many blocks', mixed()],
])('%s is compressed into one gzip member and decompresses unchanged', async (_what, content) => {
  const file = await packed(content);
  expect(gunzipSync(file).equals(content)).toBe(true);
  const unpacked = execFileSync('gzip', ['-dc'], { input: file, maxBuffer: 64 * MIB });
  expect(createHash('sha256').update(unpacked).digest('hex')).toBe(createHash('sha256').update(content).digest('hex'));
});

test('the same bytes give the same file, however they arrive', async () => {
  const content = mixed();
  expect((await packed(content, 1000)).equals(await packed(content, 5 * MIB))).toBe(true);
});

test('each block is compressed with the previous one as its dictionary', async () => {
  const noise = randomBytes(30_000);
  const repeated = Buffer.concat(Array.from({ length: 100 }, () => noise));
  expect((await packed(repeated)).length).toBeLessThan(60_000);
});

test('a source that fails fails the packing', async () => {
  const broken = async function* (): AsyncGenerator<Buffer> {
    yield Buffer.alloc(2 * MIB);
    throw new Error('gone');
  };
  await expect(gathered(gzip(broken(), 6))).rejects.toThrow('gone');
});
