import { mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { InstanceState } from '@incus/api/instances/instance-state.js';
import { getInstance, touchInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../../test/fixtures/until.js';
import { InstanceRuntime } from '../core/instance-runtime.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());

const at = (name: string): string => join(slice.dir, `${name}-data`);
const power = async (name: string, action: string): Promise<string> =>
  slice.outcome(await slice.ask('PUT', `/1.0/instances/${name}/state`, { action, force: true }));
const stateOf = (name: string): Promise<InstanceState> => slice.ok('GET', `/1.0/instances/${name}/state`);
const idOf = (name: string): number => slice.store.readNow((view) => getInstance(view, 'default', name)).id;
const untilRunning = (name: string): Promise<unknown> => until(() => slice.get(InstanceRuntime).isRunning(idOf(name)), 10_000, 'the start');

async function create(name: string, config: object = {}): Promise<void> {
  const devices = { data: { type: 'disk', path: '/data', source: at(name), 'source.create': 'true' } };
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', { name, source: { type: 'none' }, config, devices }))).toBe('');
}

async function launch(name: string, config: object = {}): Promise<void> {
  mkdirSync(at(name));
  await create(name, config);
  expect(await power(name, 'start')).toBe('');
}

async function restartDaemon(meanwhile: () => void): Promise<void> {
  await slice.stop();
  meanwhile();
  slice = await DaemonSlice.start(slice.dir);
}

test('a service waits for a path that it has had, says so, and starts when that is back', async () => {
  await launch('web', { 'user.compose.service': 'web' });
  expect(await power('web', 'stop')).toBe('');
  await restartDaemon(() => renameSync(at('web'), at('away')));
  expect(await power('web', 'start')).toContain('It has existed before');
  expect(await stateOf('web')).toMatchObject({ status: 'Stopped', x_problem: expect.stringContaining(at('web')) });
  renameSync(at('away'), at('web'));
  await untilRunning('web');
  expect((await stateOf('web')).x_problem).toBeUndefined();
});

test('a stop ends the wait, and the failed start of a stopped instance begins none', async () => {
  await launch('plain');
  rmSync(at('plain'), { recursive: true });
  expect(await power('plain', 'restart')).toContain('Missing source path');
  expect((await stateOf('plain')).x_problem).toBeDefined();
  expect(await power('plain', 'stop')).toBe('');
  expect(await power('plain', 'start')).toContain('Missing source path');
  expect((await stateOf('plain')).x_problem).toBeUndefined();
});

test('a path that has never existed is created, unless the instance has run on a different member', async () => {
  await create('new');
  expect(await power('new', 'start')).toBe('');
  await create('moved');
  const id = idOf('moved');
  await slice.store.transaction(async (tx) => touchInstance(tx, id, '2026-01-01T00:00:00Z'));
  slice.get(InstanceRuntime).arrive(id);
  expect(await power('moved', 'start')).toContain('It has existed before');
});

test('a mount point does not stand in for its share, until an administrator says so', async () => {
  mkdirSync(at('share'));
  await create('share');
  await restartDaemon(() =>
    writeFileSync(join(slice.dir, 'database/host-paths.json'), JSON.stringify({ mounts: [at('share')], sources: [] })),
  );
  expect(await power('share', 'start')).toContain(`"${at('share')}" is not mounted`);
  writeFileSync(join(at('share'), '.incus-no-mount'), '');
  expect(await power('share', 'start')).toBe('');
});

test('a server without a record expects the paths of the instances that have run', async () => {
  await launch('old');
  expect(await power('old', 'stop')).toBe('');
  await restartDaemon(() => {
    rmSync(join(slice.dir, 'database/host-paths.json'));
    rmSync(at('old'), { recursive: true });
  });
  expect(await power('old', 'start')).toContain('It has existed before');
});
