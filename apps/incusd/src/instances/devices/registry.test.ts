import { afterAll, beforeAll, beforeEach, expect, test } from '@jest/globals';
import { conflict, invalid } from '@incus/base/fault.js';
import type { Instance } from '@incus/api/instances/instance.js';
import type { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { devicesOfType } from '../core/device-selectors.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import type { DeviceOwner, DeviceType } from './device-type.js';
import { DEVICE_TYPES } from './registry.js';
import { validateDevice } from './validation-errors.js';

/**
 * Follows docs/internals/checklists/device-type.md for a kind that the API and the database know, but the daemon does not implement: the TPM of a
 * container. The made-up type gives each `path` to one instance only.
 */

/** The instance that has reserved each path. */
const reserved = new Map<string, string>();
const calls: string[] = [];

const pathsOf = (instance: DeviceOwner | undefined): string[] =>
  devicesOfType(instance?.expandedDevices ?? {}, 'tpm').map(([, { path = '' }]) => path);
const onlyIn = (one: DeviceOwner, other: DeviceOwner | undefined): string[] =>
  pathsOf(one).filter((path) => !pathsOf(other).includes(path));

const CONTAINER_TPM: DeviceType = {
  kinds: { container: ['tpm'], 'virtual-machine': [] },
  validate(_view, { devices }) {
    for (const [name, { path }] of devicesOfType(devices, 'tpm'))
      validateDevice(name, () => {
        if (path === '13') throw invalid('There is no TPM 13');
      });
  },
  keysAfterStop: (devices) =>
    Object.fromEntries(devicesOfType(devices, 'tpm').map(([name]) => [`volatile.${name}.last_state.created`, ''])),
  handler: () => ({
    keysAfterStart: ({ expandedDevices }) =>
      Object.fromEntries(devicesOfType(expandedDevices, 'tpm').map(([name]) => [`volatile.${name}.last_state.created`, 'true'])),
    async reserve(instance, undo, before) {
      for (const path of onlyIn(instance, before)) {
        if (reserved.has(path)) throw conflict(`TPM ${path} is in use`);
        reserved.set(path, instance.name);
        undo.add('release the TPM', async () => void reserved.delete(path));
      }
    },
    renderContainer: (spec, instance) => ({
      ...spec,
      init: { ...spec.init, environment: { ...spec.init.environment, TPMS: pathsOf(instance).join() } },
    }),
    attach: async (instance, before) => void calls.push(...onlyIn(instance, before).map((path) => `attach ${path}`)),
    held: async (instance) => ({
      release: async (kept) => onlyIn(instance, kept).forEach((path) => reserved.delete(path)),
      detach: async (kept) => void calls.push(...onlyIn(instance, kept).map((path) => `detach ${path}`)),
    }),
  }),
};

let slice: DaemonSlice;
beforeAll(async () => {
  (DEVICE_TYPES as DeviceType[]).push(CONTAINER_TPM);
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(async () => {
  await slice.dispose();
  (DEVICE_TYPES as DeviceType[]).pop();
});
beforeEach(() => void calls.splice(0));

/** The error of a request or of its operation; empty on success. */
async function errorOf(method: Parameters<DaemonSlice['ask']>[0], path: string, body?: object): Promise<string> {
  const answer = await slice.ask(method, `/1.0/${path}`, body);
  return answer.status === 202 ? slice.outcome(answer) : answer.error;
}

const tpm = (path: string): object => ({ chip: { type: 'tpm', path, pathrm: 'rm' } });
const create = (name: string, devices: object): Promise<string> =>
  errorOf('POST', 'instances', {
    name,
    source: { type: 'none' },
    devices: { root: { type: 'disk', path: '/', pool: 'pool' }, ...devices },
  });
const setState = (name: string, action: string): Promise<string> => errorOf('PUT', `instances/${name}/state`, { action, force: true });
const stateKeyOf = async (name: string): Promise<string | undefined> =>
  ((await slice.ok('GET', `/1.0/instances/${name}`)) as Instance).config['volatile.chip.last_state.created'];
const driver = (): FakeDriver => slice.get(InstanceRuntime).driver('container') as FakeDriver;

test('the options and rules of a registered type are validated for instances and profiles', async () => {
  expect(await create('bad', tpm(''))).toContain('Invalid value for device option "path"');
  expect(await create('bad', tpm('13'))).toContain('Device validation failed for "chip": There is no TPM 13');
  expect(await errorOf('POST', 'profiles', { name: 'bad', devices: tpm('13') })).toContain('There is no TPM 13');
  expect(reserved.size).toBe(0);
});

test('create, start, update, stop and delete call the hooks of a registered type', async () => {
  expect(await create('c1', tpm('1'))).toBe('');
  expect([[...reserved], calls.splice(0)]).toEqual([[['1', 'c1']], ['attach 1']]);
  expect(await create('c2', tpm('1'))).toContain('TPM 1 is in use');

  expect(await setState('c1', 'start')).toBe('');
  expect(driver().specs.get('c1')).toMatchObject({ init: { environment: { TPMS: '1' } } });
  expect([await stateKeyOf('c1'), calls.splice(0)]).toEqual(['true', ['attach 1']]);

  expect(await errorOf('PATCH', 'instances/c1', { devices: tpm('2') })).toBe('');
  expect(driver().specs.get('c1')).toMatchObject({ init: { environment: { TPMS: '2' } } });
  expect([[...reserved], calls.splice(0)]).toEqual([[['2', 'c1']], ['detach 1', 'attach 2']]);

  expect(await setState('c1', 'stop')).toBe('');
  expect(await stateKeyOf('c1')).toBeUndefined();
  expect(await errorOf('DELETE', 'instances/c1')).toBe('');
  expect([[...reserved], calls]).toEqual([[], ['detach 2']]);
});

test('a live update that the driver refuses releases the new reservation and keeps the old one', async () => {
  expect([await create('c3', tpm('3')), await setState('c3', 'start')]).toEqual(['', '']);
  calls.splice(0);
  driver().failNext('update', invalid('No hotplug'));
  expect(await errorOf('PATCH', 'instances/c3', { devices: tpm('4') })).toContain('No hotplug');
  expect([reserved.get('3'), reserved.has('4'), calls]).toEqual(['c3', false, []]);
});

test('without its registry entry, the kind is refused as not implemented', async () => {
  (DEVICE_TYPES as DeviceType[]).pop();
  const error = await create('early', tpm('5')).finally(() => (DEVICE_TYPES as DeviceType[]).push(CONTAINER_TPM));
  expect(error).toContain('Not implemented: tpm device');
});
