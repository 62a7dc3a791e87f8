import { expect, test } from '@jest/globals';
import { compareSnapshots, snapshotTime } from './compare-snapshots.js';

interface Snapshot {
  readonly name: string;
  readonly createdAt: string;
}

const at = (name: string, day: number, more = ''): Snapshot => ({
  name,
  createdAt: `2026-01-0${day}T00:00:00${more}Z`,
});

const compare = (source: readonly Snapshot[], target: readonly Snapshot[], excludeOlder: boolean): object => {
  const { missing, extra } = compareSnapshots(
    source,
    target.map((one, id) => ({ ...one, id })),
    { excludeOlder },
  );
  return { missing: missing.map(({ name }) => name), extra: extra.map(({ name }) => name) };
};

test('snapshots with the same name and time stay; the others are copied or deleted', () => {
  const source = [at('a', 1, '.25'), at('b', 2), at('c', 3)];
  const target = [at('a', 1), at('b', 1), at('own', 2)];
  expect(compare(source, target, false)).toEqual({ missing: ['b', 'c'], extra: ['b', 'own'] });
  expect(compare(source, [at('a', 1, '.75')], false)).toEqual({ missing: ['a', 'b', 'c'], extra: ['a'] });
  expect(compare(source, [], false)).toEqual({ missing: ['a', 'b', 'c'], extra: [] });
  expect(compare([], target, false)).toEqual({ missing: [], extra: ['a', 'b', 'own'] });
});

test('snapshots older than the newest common one can be skipped, unless they differ on the two sides', () => {
  const source = [at('a', 1), at('b', 2), at('c', 3), at('d', 4)];
  expect(compare(source, [at('c', 3)], true)).toEqual({ missing: ['d'], extra: [] });
  expect(compare(source, [at('b', 1), at('c', 3)], true)).toEqual({ missing: ['b', 'd'], extra: ['b'] });
});

test('a snapshot that is taken at a whole second differs from a later one in that second', () => {
  const takenAt = (ms: number): Snapshot[] => [{ name: 'a', createdAt: snapshotTime(ms) }];
  expect(compare(takenAt(5_000), takenAt(5_400), false)).toEqual({ missing: ['a'], extra: ['a'] });
});
