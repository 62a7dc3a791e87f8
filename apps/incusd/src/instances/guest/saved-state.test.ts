import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import type { Operation } from '@incus/api/server/operation.js';
import { Fault } from '@incus/base/fault.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import type { StateKeeping } from '@incus/drivers/instance/capabilities/state-keeping.js';
import type { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import { getInstance, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { type Answer, DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { InstanceAutostart } from '../startup/instance-autostart.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { SavedMemory } from './saved-state.js';

let slice: DaemonSlice;
let volumePath = '';
const restored: string[] = [];
/** Makes the next save or start fail at this point. */
let failure: 'after the record' | 'before the guest runs' | 'after the guest ran' | undefined;

function failIf(point: typeof failure): void {
  if (failure !== point) return;
  failure = undefined;
  throw new Fault('internal', `failed ${point}`);
}

const result = async (answered: Promise<Answer>): Promise<string> => {
  const answer = await answered;
  return answer.status === 202 ? slice.outcome(answer) : answer.error;
};
const setState = (name: string, action: string, stateful: boolean): Promise<string> =>
  result(slice.ask('PUT', `/1.0/instances/${name}/state`, { action, stateful, force: !stateful }));
const v1 = async (): Promise<Instance> => (await slice.ok('GET', '/1.0/instances/v1')) as Instance;

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  const root = { type: 'disk', path: '/', pool: 'pool', size: '16MiB' };
  for (const [name, type] of Object.entries({ c1: 'container', v1: 'virtual-machine' }))
    expect(await result(slice.ask('POST', '/1.0/instances', { name, type, source: { type: 'none' }, devices: { root } }))).toBe('');
  for (const type of ['container', 'virtual-machine'] as const) addStates(slice.get(InstanceRuntime).driver(type) as FakeDriver);
});
afterAll(() => slice.dispose());

function addStates(driver: FakeDriver): void {
  const keeping: StateKeeping = {
    copyState: async (_spec, path, _signal, meanwhile) => {
      writeFileSync(path, 'copied memory');
      await meanwhile();
    },
    saveState: async (spec: InstanceSpec, path: string, _signal, record) => {
      ({ volumePath } = spec);
      writeFileSync(path, 'memory');
      await record();
      failIf('after the record');
      await driver.kill(spec);
    },
    startFromState: async (spec, path, signal) => {
      failIf('before the guest runs');
      const memory = readFileSync(path, 'utf8');
      rmSync(path);
      failIf('after the guest ran');
      restored.push(memory);
      return driver.start(spec, signal);
    },
  };
  Object.assign(driver, keeping);
}

const NEEDS_KEY = 'Stateful stop requires that the instance has migration.stateful be set to true';

test.each(['c1', 'v1'])('a stateful stop of %s is refused without migration.stateful', async (name) => {
  expect(await setState(name, 'stop', true)).toBe(NEEDS_KEY);
});

test('the saved state is used by the next start, and only once', async () => {
  await slice.ok('PATCH', '/1.0/instances/v1', { config: { 'migration.stateful': 'true' } });
  expect(await setState('v1', 'start', true)).toBe('Instance has no existing state to restore');
  expect(await setState('v1', 'start', false)).toBe('');
  expect(await setState('v1', 'stop', true)).toBe('');
  expect(await v1()).toMatchObject({ status: 'Stopped', stateful: true });
  expect(await setState('v1', 'start', true)).toBe('');
  expect(restored.splice(0)).toEqual(['memory']);
  expect(await v1()).toMatchObject({ status: 'Running', stateful: false });
  expect(existsSync(join(volumePath, 'state'))).toBe(false);
});

test('a stateless start or a replaced disk discards the saved state', async () => {
  expect(await result(slice.ask('POST', '/1.0/instances/v1/snapshots', { name: 'before' }))).toBe('');
  expect(await setState('v1', 'stop', true)).toBe('');
  expect(await setState('v1', 'start', false)).toBe('');
  expect(existsSync(join(volumePath, 'state'))).toBe(false);
  expect(await setState('v1', 'stop', true)).toBe('');
  expect(await result(slice.ask('PUT', '/1.0/instances/v1', { restore: 'before' }))).toBe('');
  expect(await v1()).toMatchObject({ stateful: false });
  expect(await setState('v1', 'start', true)).toBe('Instance has no existing state to restore');
  expect(restored).toEqual([]);
});

test('a stateful snapshot has the saved state, which a stateful restore resumes', async () => {
  const take = (name: string): Promise<string> => result(slice.ask('POST', '/1.0/instances/v1/snapshots', { name, stateful: true }));
  const restore = (stateful: boolean): Promise<string> => result(slice.ask('PUT', '/1.0/instances/v1', { restore: 'full', stateful }));
  expect(await take('full')).toContain('does not run');
  expect(await setState('v1', 'start', false)).toBe('');
  expect(await take('full')).toBe('');
  expect(await slice.ok('GET', '/1.0/instances/v1/snapshots/full')).toMatchObject({ stateful: true });
  expect(existsSync(join(volumePath, 'state'))).toBe(false);
  expect(await restore(true)).toBe('');
  expect(restored.splice(0)).toEqual(['copied memory']);
  expect(await restore(false)).toBe('');
  expect(restored).toEqual([]);
  expect(await v1()).toMatchObject({ status: 'Running', stateful: false });
  expect(existsSync(join(volumePath, 'state'))).toBe(false);
});

test('an incomplete saved state is removed at startup, and the VM that was paused for it resumes', async () => {
  const [file, memory, runtime] = [join(volumePath, 'state'), slice.get(SavedMemory), slice.get(InstanceRuntime)];
  const record = (): InstanceRecord => slice.store.readNow((view) => getInstance(view, 'default', 'v1'));
  expect(await setState('v1', 'freeze', false)).toBe('');
  await memory.removeLeftover(record());
  // A user froze it: there is no incomplete saved state.
  expect(runtime.isFrozen(record().id)).toBe(true);
  writeFileSync(file, 'half');
  await memory.removeLeftover(record());
  expect(existsSync(file)).toBe(false);
  expect(await v1()).toMatchObject({ status: 'Running' });
  expect(await setState('v1', 'stop', true)).toBe('');
  await memory.removeLeftover(record());
  expect(existsSync(file)).toBe(true);
});

test('a host shutdown stops a VM statefully, or shuts it down if it cannot save its state', async () => {
  const host = slice.get(InstanceAutostart);
  expect(await setState('v1', 'start', false)).toBe('');
  for (const stateful of [true, false]) {
    const config = { 'boot.host_shutdown_action': 'stateful-stop', 'migration.stateful': String(stateful) };
    await slice.ok('PATCH', '/1.0/instances/v1', { config });
    await host.stopAll();
    expect(await v1()).toMatchObject({ status: 'Stopped', stateful });
    await host.startAll(new AbortController().signal);
    expect(await v1()).toMatchObject({ status: 'Running' });
    expect(restored.splice(0)).toEqual(stateful ? ['memory'] : []);
  }
});

test('a failed start keeps the saved state only if the guest has not run', async () => {
  await slice.ok('PATCH', '/1.0/instances/v1', { config: { 'migration.stateful': 'true' } });
  expect(await setState('v1', 'stop', true)).toBe('');
  for (const point of ['before the guest runs', 'after the guest ran'] as const) {
    failure = point;
    expect(await setState('v1', 'start', true)).toContain(point);
    expect(await v1()).toMatchObject({ status: 'Stopped', stateful: point === 'before the guest runs' });
  }
});

test('a VM keeps running without a saved state if the daemon died between recording the state and ending QEMU', async () => {
  expect(await setState('v1', 'start', false)).toBe('');
  failure = 'after the record';
  expect(await setState('v1', 'stop', true)).toContain('after the record');
  await slice.get(SavedMemory).removeLeftover(slice.store.readNow((view) => getInstance(view, 'default', 'v1')));
  expect(await v1()).toMatchObject({ status: 'Running', stateful: false });
  expect(existsSync(join(volumePath, 'state'))).toBe(false);
});

test('a missing saved state fails a stateful start, and autostart boots the VM instead', async () => {
  await slice.get(InstanceAutostart).stopAll();
  rmSync(join(volumePath, 'state'));
  expect(await setState('v1', 'start', true)).toContain('is missing: start it with --stateless');
  await slice.get(InstanceAutostart).startAll(new AbortController().signal);
  expect(await v1()).toMatchObject({ status: 'Running', stateful: false });
});

test('a refresh discards the saved state with the disk', async () => {
  const copy = (name: string, source: string, refresh: boolean): Promise<string> =>
    result(slice.ask('POST', '/1.0/instances', { name, source: { type: 'copy', source, refresh, instance_only: true } }));
  expect(await copy('v2', 'v1', false)).toBe('');
  expect(await setState('v1', 'stop', true)).toBe('');
  expect(await copy('v1', 'v2', true)).toBe('');
  expect(await v1()).toMatchObject({ stateful: false });
});

test('a stateful stop of all instances fails only for those that cannot save their state', async () => {
  await slice.ok('PATCH', '/1.0/instances/v1', { config: { 'migration.stateful': 'true' } });
  for (const name of ['c1', 'v1']) expect(await setState(name, 'start', false)).toBe('');
  const all = slice.ask('PUT', '/1.0/instances', { state: { action: 'stop', stateful: true } });
  expect(await result(all)).toBe(`c1: ${NEEDS_KEY}`);
  expect(await v1()).toMatchObject({ status: 'Stopped', stateful: true });
  expect(await slice.ok('GET', '/1.0/instances/c1')).toMatchObject({ status: 'Running' });
});

test('a running container takes migration.stateful, and the restore of its memory warns of repeated random numbers', async () => {
  await slice.ok('PATCH', '/1.0/instances/c1', { config: { 'migration.stateful': 'true' } });
  expect(await result(slice.ask('POST', '/1.0/instances/c1/snapshots', { name: 'full', stateful: true }))).toBe('');
  const warningOf = async (stateful: boolean): Promise<unknown> => {
    const answer = await slice.ask('PUT', '/1.0/instances/c1', { restore: 'full', stateful });
    expect(await slice.outcome(answer)).toBe('');
    return (await slice.ok<Operation>('GET', answer.operation)).metadata?.['x_warning'];
  };
  expect(await warningOf(true)).toContain('can repeat random numbers');
  expect(await warningOf(false)).toBeUndefined();
});
