import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import { DaemonSlice } from '../../../../../../test/fixtures/daemon-slice.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());

const done = async (method: 'POST' | 'PUT' | 'DELETE', path: string, body?: unknown): Promise<string> =>
  slice.outcome(await slice.ask(method, `/1.0/instances${path}`, body));
const show = (name: string): Promise<Instance> => slice.ok('GET', `/1.0/instances/${name}`);
const marker = (name: string): string => join(slice.dir, 'containers', name, 'rootfs', 'marker');
const refresh = async (changes: object, source: object = {}): Promise<string> =>
  done('POST', '', {
    ...(await show('source')),
    ...changes,
    name: 'target',
    source: { type: 'copy', source: 'source', refresh: true, ...source },
  });

/** The target has run, and the source has not. */
beforeEach(async () => {
  for (const name of ['source', 'target']) {
    expect(await done('POST', '', { name, source: { type: 'none' }, config: { 'user.from': name } })).toBe('');
    writeFileSync(marker(name), name);
  }
  for (const action of ['start', 'stop']) expect(await done('PUT', '/target/state', { action, force: true })).toBe('');
  expect(await done('POST', '/target/snapshots', { name: 'own' })).toBe('');
});
afterEach(async () => {
  for (const name of ['source', 'target']) await done('DELETE', `/${name}`);
});

test('x_refresh_config replaces files and configuration in one operation, and the target keeps its identity', async () => {
  const before = await show('target');
  expect(await refresh({}, { x_refresh_config: true })).toBe('');
  expect(readFileSync(marker('target'), 'utf8')).toBe('source');
  expect((await show('target')).config).toMatchObject({ 'user.from': 'source', 'volatile.uuid': before.config['volatile.uuid'] ?? '' });
});

test("the stock client's update succeeds after a refresh from an instance that never ran", async () => {
  expect(await refresh({})).toBe('');
  expect((await show('target')).config['user.from']).toBe('target');
  expect(await done('PUT', '/target', await show('source'))).toBe('');
});

test.each([true, false])('an invalid configuration is refused before files or snapshots change (x_refresh_config: %s)', async (isWhole) => {
  const devices = { data: { type: 'disk', pool: 'pool', source: 'missing', path: '/data' } };
  expect(await refresh({ devices }, { x_refresh_config: isWhole })).toContain('no volume "missing"');
  expect(readFileSync(marker('target'), 'utf8')).toBe('target');
  expect(await slice.ok('GET', '/1.0/instances/target/snapshots')).toHaveLength(1);
});
