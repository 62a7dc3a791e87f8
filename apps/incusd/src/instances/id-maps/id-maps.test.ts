import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import type { IdRange } from '@incus/drivers/instance/spec/id-range.js';
import { type Answer, DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { InstanceRuntime } from '../core/instance-runtime.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());

const done = async (answer: Promise<Answer>): Promise<void> => expect(await slice.outcome(await answer)).toBe('');
const create = (name: string, config = {}): Promise<Answer> =>
  slice.ask('POST', '/1.0/instances', { name, source: { type: 'none' }, config });
const change = (name: string, action: string): Promise<void> =>
  done(slice.ask('PUT', `/1.0/instances/${name}/state`, { action, force: true }));
const configure = (name: string, config: object): Promise<unknown> => slice.ok('PATCH', `/1.0/instances/${name}`, { config });
/** The ID map that a container was started with. */
const mapOf = (name: string): readonly IdRange[] => {
  const spec = (slice.get(InstanceRuntime).driver('container') as FakeDriver).specs.get(name);
  return spec?.type === 'container' ? spec.idmap : [];
};
const ISOLATED = { 'security.idmap.isolated': 'true' };

test('isolated containers that start concurrently get different IDs, and the IDs of a deleted one are reused', async () => {
  await done(create('shared'));
  await change('shared', 'start');
  const base = mapOf('shared')[0]?.hostId ?? 0;
  const names = ['a', 'b', 'c', 'd'];
  for (const name of names) await done(create(name, ISOLATED));
  await Promise.all(names.map((name) => change(name, 'start')));
  const starts = names.map((name) => mapOf(name)[0]?.hostId ?? 0);
  expect(starts.toSorted((x, y) => x - y)).toEqual([1, 2, 3, 4].map((index) => base + index * 65_536));
  expect(mapOf('b')).toEqual([{ kind: 'both', containerId: 0, hostId: starts[1], count: 65_536 }]);
  await change('b', 'restart');
  expect(mapOf('b')[0]?.hostId).toBe(starts[1]);
  await change('b', 'stop');
  await done(slice.ask('DELETE', '/1.0/instances/b'));
  await done(create('e', ISOLATED));
  await change('e', 'start');
  expect(mapOf('e')[0]?.hostId).toBe(starts[1]);
});

test('a configured size and base apply from the next start', async () => {
  await configure('a', { 'security.idmap.size': '100000' });
  await change('a', 'restart');
  expect(mapOf('a')).toMatchObject([{ count: 100_000 }]);
  const base = (mapOf('shared')[0]?.hostId ?? 0) + 12_345;
  await configure('a', { 'security.idmap.base': String(base) });
  await change('a', 'restart');
  expect(mapOf('a')).toMatchObject([{ hostId: base, count: 100_000 }]);
  await configure('a', { 'security.idmap.isolated': '', 'security.idmap.size': '', 'security.idmap.base': '' });
  await change('a', 'restart');
  expect(mapOf('a')).toEqual(mapOf('shared'));
});

test('a range that is too large, or that includes IDs of the host, is refused', async () => {
  const tooMany = await create('many', { ...ISOLATED, 'security.idmap.size': '4000000000' });
  expect(tooMany).toMatchObject({ status: 400, error: 'Not enough uid/gid available for the container' });
  const theHosts = await create('host', { ...ISOLATED, 'security.idmap.base': '0' });
  expect(theHosts).toMatchObject({ status: 400, error: expect.stringContaining('are outside the range for containers') });
  expect(((await slice.ok('GET', '/1.0/instances')) as string[]).filter((url) => /many|host/.test(url))).toEqual([]);
});
