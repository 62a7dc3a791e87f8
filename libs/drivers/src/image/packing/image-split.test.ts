import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect } from '@jest/globals';
import { archive } from '../../../../../test/fixtures/images/hand-made-tar.js';
import { lacks, testUnless } from '../../../../../test/fixtures/skip.js';
import { requireProperSplit } from './image-split.js';

const folder = mkdtempSync(join(tmpdir(), 'image-split-'));
afterAll(() => rmSync(folder, { recursive: true }));

const METADATA = { name: 'metadata.yaml', data: 'architecture: x86_64' };

async function acceptedCuts(bytes: Buffer, cuts: readonly number[]): Promise<number[]> {
  const [metadataPath, rootfsPath] = [join(folder, 'first'), join(folder, 'second')];
  const accepted: number[] = [];
  for (const cut of cuts) {
    writeFileSync(metadataPath, bytes.subarray(0, cut));
    writeFileSync(rootfsPath, bytes.subarray(cut));
    await requireProperSplit({ metadataPath, rootfsPath: cut < bytes.length ? rootfsPath : undefined }).then(
      () => accepted.push(cut),
      (error: unknown) => expect(error).toMatchObject({ kind: 'invalid' }),
    );
  }
  return accepted;
}

for (const program of ['cat', 'gzip', 'xz', 'bzip2', 'zstd']) {
  testUnless(lacks(program))(`an image that ${program} has packed is accepted in one form only`, async () => {
    const metadata = execFileSync(program, { input: archive(METADATA) });
    const split = Buffer.concat([metadata, archive({ name: 'etc/motd', data: 'x' })]);
    const cuts = [-8, -1, 0, 1, 4, 512].map((offset) => metadata.length + offset);
    expect(await acceptedCuts(split, [...cuts, 1024, split.length])).toEqual([metadata.length]);
    const whole = execFileSync(program, { input: archive(METADATA, { name: 'rootfs/motd', data: 'x' }) });
    expect(await acceptedCuts(whole, [whole.length >> 1, whole.length - 1, whole.length])).toEqual([whole.length]);
  });
}
