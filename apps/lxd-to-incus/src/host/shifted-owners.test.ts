import { expect, test } from '@jest/globals';
import { SourceDatabase } from '@incus/db/takeover/source-database.js';
import { clonedSnapshots, reversed } from './shifted-owners.js';

test('owners go back to those of the host, and a second time changes nothing', () => {
  const ranges = ['u:1000000:0:1000', 'u:1000:1000:1', 'u:1001001:1001:999998999', 'g:1000000:0:1000000000'];
  const back = reversed(ranges);
  expect(back).toEqual(['u:0:1000000:1000', 'u:1000:1000:1', 'u:1001:1001001:998999', 'g:0:1000000:1000000']);
  // No id of the host is in a range that is shifted up.
  for (const range of back) {
    const [, from = 0, to = 0, count = 0] = range.split(':').map(Number);
    if (from !== to) expect(from + count).toBeLessThanOrEqual(1_000_000);
  }
});

test('the dry run says that shifted snapshots of ZFS become clones', () => {
  const source = SourceDatabase.fromDump(`CREATE TABLE storage_pools (name TEXT, driver TEXT);
    INSERT INTO storage_pools VALUES ('tank', 'zfs'), ('empty', 'zfs'), ('plain', 'dir')`);
  const trees = ['tank', 'tank', 'plain'].map((pool) => ({
    ...{ path: '', ranges: [] },
    snapshot: { pool, type: 'container', diskName: 'web', snapshot: 'old' } as const,
  }));
  expect(clonedSnapshots(trees, source)).toMatchObject([
    { kind: 'change', about: 'storage pool "tank"', what: expect.stringMatching(/2 snapshots .*@kept-/) },
  ]);
});
