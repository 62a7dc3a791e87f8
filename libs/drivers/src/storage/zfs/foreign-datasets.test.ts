import { expect, test } from '@jest/globals';
import type { PoolSpec } from '../contract/specs.js';
import type { Dataset } from './datasets.js';
import { describeForeign, foreignIn } from './foreign-datasets.js';

const pool: PoolSpec = { name: 'tank', driver: 'zfs', config: {}, path: '/pools/tank' };
const WEB = 'tank/containers/web';
const PLAIN = { isZvol: false, isZoned: false, guid: '', origin: '-', clones: [] };

/** The dataset and what follows its name, oldest first. */
const listing = (dataset: string, suffixes: readonly string[], keys: Readonly<Record<string, Partial<Dataset>>> = {}): Dataset[] =>
  ['', ...suffixes].map((suffix, txg) => ({
    ...{ ...PLAIN, name: `${dataset}${suffix}`, txg, isHeld: false, isDoomed: false },
    ...keys[suffix],
  }));
const foreign = (listed: readonly Dataset[], since?: number): string[] =>
  foreignIn(pool, listed, since).map(({ name }) => name.slice(listed[0]?.name.length));

test('snapshots of this and of stock servers are ours, and similar names are not', () => {
  const ours = ['@snapshot-s', '@copy-0123456789abcdef', '@migration-0a1b2c3d-0a1b-0a1b-0a1b-0a1b2c3d4e5f'];
  const others = ['@autosnap_x', '@copy-for-bob', '@backup-2026', '@kept-forever', '@readonly', '#sent', '/db'];
  expect(foreign(listing(WEB, [...ours, ...others, '/db@autosnap_x', '/db/logs']))).toEqual(others);
  expect(foreign(listing(`tank/images/${'a'.repeat(64)}`, ['@readonly']))).toEqual([]);
});

test('the children of a delegated dataset are its content, unless they are held', () => {
  const keys = { '': { isZoned: true }, '/docker@sent': { isHeld: true } };
  expect(foreign(listing(WEB, ['/docker', '/docker@layer', '/docker#mark', '/docker@sent'], keys))).toEqual(['/docker@sent']);
});

test('a restore affects only what is newer than its snapshot', () => {
  const listed = listing(WEB, ['@before', '#before', '@snapshot-s', '@after', '#after'], { '@snapshot-s': { isHeld: true } });
  expect(foreign(listed, 3)).toEqual(['@after', '#after']);
});

test('a range in a command never includes a snapshot of ours', async () => {
  const listed = listing(WEB, ['@a', '@b', '@c', '@snapshot-s', '@d'], { '@d': { clones: ['tank/clone'] } });
  const removals = (await describeForeign(pool, listed, foreignIn(pool, listed))).map(({ removal }) => removal);
  expect([...new Set(removals)]).toEqual([`zfs destroy ${WEB}@a%c`, `zfs destroy -d ${WEB}@d`]);
});
