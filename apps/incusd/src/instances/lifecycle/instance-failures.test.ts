import { rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import type { Profile } from '@incus/api/projects/profile.js';
import { Fault } from '@incus/base/fault.js';
import type { Tx } from '@incus/db/store/store.js';
import type { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import type { FakeNetworkDriver } from '@incus/drivers/network/fake/fake.driver.js';
import { type Answer, DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { type NetworkDrivers, NetworkDriversOf } from '../../networks/network-drivers.port.js';
import { type InstanceDrivers, InstanceDriversOf } from '../drivers/instance-drivers.port.js';
import { InstanceRuntime } from '../core/instance-runtime.js';

/** Changes that fail at their last step, the database transaction, must be undone. */

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.ok('POST', '/1.0/storage-pools', { name: 'pool', driver: 'dir' });
  await slice.ok('POST', '/1.0/networks', { name: 'ifbr0', config: { 'ipv4.address': '10.9.8.1/24', 'ipv6.address': 'none' } });
  await slice.ok('POST', '/1.0/profiles', { name: 'extra' });
  await slice.ok('PUT', '/1.0/profiles/default', { devices: { root: { type: 'disk', path: '/', pool: 'pool' } } });
  await done(
    slice.ask('POST', '/1.0/instances', { name: 'c1', source: { type: 'none' }, profiles: ['default', 'extra'], devices: { eth0: NIC } }),
  );
});
afterAll(() => slice.dispose());
afterEach(() => void jest.restoreAllMocks());

const C1 = '/1.0/instances/c1';
const NIC_OF_PROFILE = { type: 'nic', network: 'ifbr0' };
const NIC = { type: 'nic', network: 'ifbr0', 'ipv4.address': '10.9.8.7' };
const done = async (answer: Promise<Answer>): Promise<void> => expect(await slice.outcome(await answer)).toBe('');
const state = (action: string): Promise<void> => done(slice.ask('PUT', `${C1}/state`, { action, force: true }));
const networks = (): FakeNetworkDriver => slice.get<NetworkDrivers>(NetworkDriversOf.token as never).get('bridge') as FakeNetworkDriver;
const reserved = (): string =>
  JSON.stringify(
    networks()
      .running()
      .find(({ spec }) => spec.name === 'ifbr0')?.reservations,
  );
const FULL = Object.assign(new Error("ENOSPC: no space left on device, write '/somewhere'"), { code: 'ENOSPC', syscall: 'write' });

/** The transaction that announces `action` fails. Not simply the next one, which may be that of background work. */
function failTransactionOf(action: string): void {
  const transaction = slice.store.transaction.bind(slice.store);
  const spy = jest.spyOn(slice.store, 'transaction').mockImplementation((work) =>
    transaction((tx) => {
      const emit: Tx['emit'] = (event) => {
        if (event.lifecycle.action !== action) return tx.emit(event);
        spy.mockRestore();
        throw FULL;
      };
      return work(Object.create(tx, { emit: { value: emit } }) as Tx);
    }),
  );
}

test('an instance that could not be deleted keeps its addresses', async () => {
  const before = reserved();
  expect(before).toContain('10.9.8.7');
  failTransactionOf('instance-deleted');
  expect(await slice.outcome(await slice.ask('DELETE', C1))).toBe('ENOSPC: no space left on device');
  expect(JSON.parse(reserved())).toEqual(JSON.parse(before));
  expect(slice.local.journal.list()).toEqual([]);
  await slice.ok('GET', C1);
});

test('a change that could not be stored is undone in the running instance, addresses included', async () => {
  await state('start');
  const applied = (): unknown => slice.get(InstanceRuntime).applied(slice.get(InstanceRuntime).runningIds()[0] ?? 0)?.nics;
  const [nics, before] = [applied(), reserved()];
  failTransactionOf('instance-updated');
  const answer = await slice.ask('PATCH', C1, {
    devices: { eth0: { ...NIC, 'ipv4.address': '10.9.8.9' }, eth1: { type: 'nic', nictype: 'p2p' } },
  });
  expect(answer.error).toBe('ENOSPC: no space left on device');
  expect(JSON.parse(reserved())).toEqual(JSON.parse(before));
  expect(applied()).toEqual(nics);
  expect(((await slice.ok('GET', C1)) as Instance).devices['eth1']).toBeUndefined();
  await state('stop');
});

test('a failed change, start or rename keeps the DHCP lease and DNS name of the instance', async () => {
  const driver = slice.get<InstanceDrivers>(InstanceDriversOf.token as never).get('container') as FakeDriver;
  const { endedLeases } = networks();
  const [ended, before] = [endedLeases.length, reserved()];
  driver.failNext('start', new Error('no start'));
  expect(await slice.outcome(await slice.ask('PUT', `${C1}/state`, { action: 'start' }))).toContain('no start');
  expect([endedLeases.length, reserved()]).toEqual([ended, before]);
  failTransactionOf('instance-renamed');
  expect(await slice.outcome(await slice.ask('POST', C1, { name: 'c2' }))).toContain('ENOSPC');
  expect([endedLeases.length, reserved()]).toEqual([ended, before]);
  await state('start');
  for (const change of [{ 'limits.egress': '10Mbit' }, { 'ipv4.address': '10.9.8.20' }]) {
    driver.failNext('update', new Fault('internal', 'no change'));
    expect((await slice.ask('PATCH', C1, { devices: { eth0: { ...NIC, ...change } } })).error).toContain('no change');
    expect([endedLeases.length, reserved()]).toEqual([ended, before]);
  }
  driver.failNext('update', new Fault('internal', 'no change'));
  expect((await slice.ask('PATCH', '/1.0/profiles/extra', { devices: { eth1: NIC_OF_PROFILE } })).error).toContain('no change');
  expect([endedLeases.length, reserved()]).toEqual([ended, before]);
  await slice.ok('PUT', '/1.0/profiles/extra', {});
});

test('a profile change gives up on a busy instance, and is not applied to it later', async () => {
  const runtime = slice.get(InstanceRuntime);
  const [id = 0] = runtime.runningIds();
  let finish = (): void => undefined;
  const busy = runtime.exclusive(id, 'stop', () => new Promise<void>((resolve) => (finish = resolve)));
  const late = jest.fn(() => Promise.resolve());
  await expect(runtime.exclusiveSoon(id, 'update', late, { timeoutMs: 20 })).rejects.toThrow('Instance is busy running a "stop" operation');
  finish();
  await busy;
  expect(await runtime.exclusiveSoon(id, 'update', () => Promise.resolve('now'))).toBe('now');
  expect(late).not.toHaveBeenCalled();
});

test('a profile change that fails for an instance is saved, and the error names the instance', async () => {
  jest.spyOn(slice.get(InstanceRuntime), 'mayRun').mockReturnValue(true);
  jest.spyOn(slice.get(InstanceRuntime), 'exclusiveSoon').mockRejectedValueOnce(new Error('Instance is busy running a "stop" operation'));
  const answer = await slice.ask('PUT', '/1.0/profiles/extra', { config: { 'user.a': 'b' } });
  expect([answer.status, answer.error]).toEqual([
    500,
    'The following instances failed to update (profile change still saved):\n - Project: default, Instance: c1: Instance is busy running a "stop" operation\n',
  ]);
  expect(((await slice.ok('GET', '/1.0/profiles/extra')) as Profile).config).toEqual({ 'user.a': 'b' });
});

test('snapshots.pattern cannot escape the snapshot directory', async () => {
  await slice.ok('PATCH', C1, { config: { 'snapshots.pattern': '../../x%d' } });
  const answer = await slice.ask('POST', `${C1}/snapshots`, {});
  expect(answer.status).toBe(400);
  expect(answer.error).toMatch(/^Invalid snapshot name/);
  expect(await slice.ok('GET', `${C1}/snapshots`)).toEqual([]);
});

test('a request that names a profile twice is refused with 400', async () => {
  const twice = { profiles: ['default', 'default'] };
  for (const answer of [
    await slice.ask('POST', '/1.0/instances', { name: 'twice', source: { type: 'none' }, ...twice }),
    await slice.ask('PATCH', C1, twice),
  ])
    expect([answer.status, answer.error]).toEqual([400, 'Duplicate profile found in request']);
});

test('a proxy cannot listen at an address that a network forwards, nor the other way round', async () => {
  const proxy = { type: 'proxy', listen: 'tcp:192.0.2.9:80', connect: 'tcp:10.9.8.7:80', nat: 'true' };
  const forwards = '/1.0/networks/ifbr0/forwards';
  const withProxy = (): Promise<Answer> => slice.ask('PATCH', C1, { devices: { web: proxy } });
  await slice.ok('POST', forwards, { listen_address: '192.0.2.9' });
  const refused = await withProxy();
  expect([refused.status, refused.error]).toEqual([400, expect.stringContaining('belongs to a network forward')]);
  await slice.ok('DELETE', `${forwards}/192.0.2.9`);
  await state('stop');
  await slice.ok('PATCH', C1, { devices: { web: proxy } });
  expect((await slice.ask('POST', forwards, { listen_address: '192.0.2.9' })).status).toBe(400);
});

test('an optional disk with an inaccessible source fails the start, and one with a missing source does not', async () => {
  const source = join(slice.dir, 'loop');
  const devices = { data: { type: 'disk', path: '/data', source, required: 'false' } };
  await done(slice.ask('POST', '/1.0/instances', { name: 'optional', source: { type: 'none' }, devices }));
  const start = async (): Promise<string> => slice.outcome(await slice.ask('PUT', '/1.0/instances/optional/state', { action: 'start' }));
  symlinkSync(source, source);
  expect(await start()).toContain('Failed to start device "data": Cannot access its source: ELOOP');
  rmSync(source);
  expect(await start()).toBe('');
});
