import { expect, test } from '@jest/globals';
import { inUnmountOrder } from './mount.js';

test('mounts come off in the same order, however the kernel lists them', () => {
  const mounts = [
    { id: 2, parentId: 1, mountPoint: '/a' },
    { id: 3, parentId: 2, mountPoint: '/a/b/covered' },
    { id: 4, parentId: 2, mountPoint: '/a/b' },
    { id: 5, parentId: 4, mountPoint: '/a/b' },
    { id: 6, parentId: 5, mountPoint: '/a/b/c' },
  ];
  for (const table of [mounts, mounts.toReversed()]) expect(inUnmountOrder(table).map(({ id }) => id)).toEqual([6, 5, 4, 3, 2]);
});
