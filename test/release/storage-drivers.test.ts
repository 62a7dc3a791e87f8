import { execFile } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { whyNoBtrfs } from '../fixtures/btrfs.js';
import { busyboxImage, type ImageFixture } from '../fixtures/images/images.js';

/** The suite in `test/storage` for the drivers that every host can run; `npm run test:storage` is for the others. Needs root. */

jest.setTimeout(900_000);

const ROOT = join(import.meta.dirname, '../..');
const exec = promisify(execFile);
let work: string;
let image: ImageFixture;
beforeAll(async () => {
  work = await mkdtemp(join(tmpdir(), 'incus-ts-storage-'));
  image = await busyboxImage(work, { compression: 'gz' });
  // Inside the tree, where packages are found.
  await exec(process.execPath, [join(ROOT, 'test/storage/bundle.mjs'), bundle]);
});
afterAll(async () => {
  await rm(work, { recursive: true, force: true });
  await rm(bundle, { force: true });
});

const bundle = join(ROOT, '.build', 'storage', `suite-${process.pid}.mjs`);

async function failuresOf(kind: string): Promise<readonly unknown[]> {
  const sidecar = join(ROOT, '.build/native/incus-sidecar');
  const order = { kinds: [kind], match: '', sidecar, image: { fingerprint: image.fingerprint, metadataPath: image.metadataPath } };
  const { stdout } = await exec(process.execPath, [bundle, 'suite', JSON.stringify(order)], { env: { ...process.env, TMPDIR: work } });
  const outcomes = stdout
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => JSON.parse(line) as { readonly error?: string });
  expect(outcomes.length).toBeGreaterThan(10);
  return outcomes.filter(({ error }) => error !== undefined);
}

test('dir and btrfs do what every driver does', async () => {
  const kinds = whyNoBtrfs() === undefined ? ['dir', 'btrfs'] : ['dir'];
  expect((await Promise.all(kinds.map(failuresOf))).flat()).toEqual([]);
});
