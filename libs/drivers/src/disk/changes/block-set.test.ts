import { expect, test } from '@jest/globals';
import { Seeded } from '../../../../../test/simulation/seeded.js';
import type { ByteRange } from '../disk-view.js';
import { BlockSet, blockBytesFor } from './block-set.js';

const BLOCK = 64 * 1024;

test('a set lists exactly the blocks that its ranges touch, also after it was packed', async () => {
  const random = new Seeded(1);
  for (let round = 0; round < 100; round++) {
    const bytes = random.between(1, 70 * BLOCK);
    const set = new BlockSet(bytes);
    const isDirty = Array.from({ length: Math.ceil(bytes / BLOCK) }, () => false);
    for (let left = random.below(6); left > 0; left--) {
      const start = random.below(bytes);
      const end = start + random.between(1, random.pick([10, 30 * BLOCK]));
      set.add({ start, end });
      isDirty.fill(true, Math.floor(start / BLOCK), Math.ceil(end / BLOCK));
    }
    const runs = [...isDirty.map(Number).join('').matchAll(/1+/g)];
    const listed: ByteRange[] = [];
    for await (const range of (await BlockSet.unpack(bytes, await set.pack())).ranges()) listed.push(range);
    expect(listed).toEqual(runs.map((run) => ({ start: run.index * BLOCK, end: Math.min((run.index + run[0].length) * BLOCK, bytes) })));
  }
});

test('blocks grow only above 4 TiB', () => {
  expect([1, 4 * 2 ** 40, 5 * 2 ** 40, 64 * 2 ** 40].map(blockBytesFor)).toEqual([BLOCK, BLOCK, 2 * BLOCK, 16 * BLOCK]);
});

test('the set of a disk of a different size is refused', async () => {
  const set = new BlockSet(64 * BLOCK);
  set.add({ start: 0, end: 1 });
  for (const blocks of [8, 128]) await expect(BlockSet.unpack(blocks * BLOCK, await set.pack())).rejects.toThrow();
});
