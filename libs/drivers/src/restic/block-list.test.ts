import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { Seeded } from '../../../../test/simulation/seeded.js';
import { viewOf } from '../../../../test/fixtures/disk-view.js';
import { blockBytesFor, BlockList } from './block-list.js';

const BLOCK = 65_536;
const order = { signal: new AbortController().signal, onProgress: () => undefined };
const idsOf = (list: BlockList): string[] => Array.from({ length: list.count }, (_, block) => list.id(block));

test('a list that follows the changed ranges equals one of the whole disk, and reads only their blocks', async () => {
  const random = new Seeded(29);
  for (let round = 0; round < 30; round++) {
    const disk = Buffer.alloc(random.between(1, 20 * BLOCK), 1);
    const earlier = await BlockList.of(viewOf(disk), undefined, order);
    const starts = Array.from({ length: random.below(5) }, () => random.below(disk.length)).sort((a, b) => a - b);
    const changed = starts.map((start) => ({ start, end: Math.min(start + random.between(1, 2 * BLOCK), disk.length) }));
    for (const { start, end } of changed) disk.fill(random.below(3), start, end);
    const view = viewOf(disk, changed);
    expect(idsOf(await BlockList.of(view, earlier, order))).toEqual(idsOf(await BlockList.of(viewOf(disk), undefined, order)));
    expect(view.readBytes).toBeLessThanOrEqual(changed.length * 3 * BLOCK);
  }
});

test('changes count for nothing after the disk has grown', async () => {
  const earlier = await BlockList.of(viewOf(Buffer.alloc(BLOCK, 1)), undefined, order);
  const view = viewOf(Buffer.alloc(2 * BLOCK, 2), []);
  await BlockList.of(view, earlier, order);
  expect(view.readBytes).toBe(2 * BLOCK);
});

test('equal blocks are served once, and zeros not at all', async () => {
  const disk = Buffer.concat([7, 0, 7, 8, 7].map((byte) => Buffer.alloc(BLOCK, byte)));
  expect([...(await BlockList.of(viewOf(disk), undefined, order)).distinct()]).toEqual([0, 3]);
});

test('a disk has at most a million blocks up to 8 TiB', () => {
  expect([1, 64, 65, 1024, 8192, 16_384].map((gibibytes) => blockBytesFor(gibibytes * 1024 ** 3) / 1024)).toEqual([
    64, 64, 128, 1024, 8192, 8192,
  ]);
});

test('a stored list comes back, and a damaged one does not', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'block-list-'));
  const path = join(folder, 'list');
  try {
    const list = await BlockList.of(viewOf(Buffer.alloc(3 * BLOCK, 5)), undefined, order);
    await list.save(path, 'monday');
    const loaded = await BlockList.load(path);
    expect([loaded?.mark, loaded && idsOf(loaded.list)]).toEqual(['monday', idsOf(list)]);
    const file = readFileSync(path);
    for (const damaged of [file.subarray(0, -1), Buffer.alloc(0), Buffer.concat([file.subarray(0, -32), Buffer.alloc(32)])]) {
      writeFileSync(path, damaged);
      expect(await BlockList.load(path)).toBeUndefined();
    }
  } finally {
    rmSync(folder, { recursive: true });
  }
});
