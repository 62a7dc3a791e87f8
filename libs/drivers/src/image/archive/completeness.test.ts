import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { afterAll, beforeAll, expect } from '@jest/globals';
import { archive } from '../../../../../test/fixtures/images/hand-made-tar.js';
import { lacks, testUnless } from '../../../../../test/fixtures/skip.js';
import { receiveImage } from '../packing/image-upload.js';

let work: string;
let tar: Buffer;
beforeAll(async () => {
  work = await mkdtemp(join(tmpdir(), 'incus-ts-complete-'));
  // Half of it does not get smaller, and it is always the same: what a cut leaves looks whole or not, but not now and then.
  const noise = Buffer.concat(Array.from({ length: 8000 }, (_, index) => createHash('sha256').update(String(index)).digest()));
  tar = archive(
    { name: 'metadata.yaml', data: 'a: b\n' },
    { name: 'rootfs/a', data: noise.toString('latin1') },
    { name: 'rootfs/b', data: 'b'.repeat(300_000) },
  );
  await writeFile(join(work, 'tar'), tar);
});
afterAll(() => rm(work, { recursive: true }));

async function received(bytes: Buffer): Promise<string> {
  const chunks = Array.from({ length: Math.ceil(bytes.length / 10_000) }, (_, index) =>
    bytes.subarray(index * 10_000, (index + 1) * 10_000),
  );
  const staging = await mkdtemp(join(work, 'staging-'));
  try {
    await receiveImage(Readable.from(chunks, { objectMode: false }), { contentType: undefined, stagingFolder: staging });
    return 'whole';
  } catch (error) {
    expect(await readdir(staging)).toEqual([]);
    return (error as Error).message;
  }
}

testUnless(lacks('xz', 'bzip2', 'zstd', 'lz4')).each([
  ['cat'],
  ['gzip -n'],
  ['xz -T1'],
  ['xz --format=lzma'],
  ['bzip2'],
  ['zstd -q'],
  ['zstd -q --no-check'],
  ['lz4 -q -z'],
  ['lz4 -q -z --content-size -BX'],
])('an archive from %s is accepted, and refused when it is truncated', async (packer) => {
  const [program = '', ...args] = packer.split(' ');
  const file = execFileSync(program, args, { input: tar, maxBuffer: 64 * 1024 ** 2 });
  expect(await received(file)).toBe('whole');
  const cuts = packer === 'cat' ? [0.3, 0.9] : [0.3, 0.9, 1 - 1 / file.length];
  for (const cut of cuts)
    expect(await received(file.subarray(0, Math.round(file.length * cut)))).toBe('Corrupt image archive: it ends early');
});

testUnless(lacks('xz'))('an archive with trailing data is accepted', async () => {
  const gzip = (bytes: Buffer): Buffer => execFileSync('gzip', ['-n'], { input: bytes, maxBuffer: 64 * 1024 ** 2 });
  expect(await received(Buffer.concat([gzip(tar.subarray(0, 1001)), gzip(tar.subarray(1001))]))).toBe('whole');
  const xz = execFileSync('xz', ['-0'], { input: tar, maxBuffer: 64 * 1024 ** 2 });
  expect(await received(Buffer.concat([xz, Buffer.alloc(512)]))).toBe('whole');
});

testUnless(lacks('mksquashfs'))('squashfs', async () => {
  execFileSync('sh', ['-c', 'mkdir tree && cp tar tree && mksquashfs tree image -quiet -no-progress >/dev/null'], { cwd: work });
  const file = execFileSync('cat', [join(work, 'image')], { maxBuffer: 64 * 1024 ** 2 });
  expect(await received(file)).toBe('whole');
  expect(await received(file.subarray(0, file.length / 2))).toBe('Corrupt image archive: it ends early');
});
