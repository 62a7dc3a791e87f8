import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { Fault } from '@incus/base/fault.js';
import type { Warning } from '@incus/api/server/warning.js';
import { getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import type { NetworkSpec } from '@incus/drivers/network/driver.js';
import type { FakeNetworkDriver } from '@incus/drivers/network/fake/fake.driver.js';
import { PartlyApplied } from '@incus/drivers/network/partly-applied.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../../test/fixtures/until.js';
import { InstanceRuntime } from '../../instances/core/instance-runtime.js';
import { type NetworkDrivers, NetworkDriversOf } from '../network-drivers.port.js';
import { PartialFailures } from '../state/partial-failures.js';

let daemon: DaemonSlice;
let bridges: FakeNetworkDriver;

beforeAll(async () => {
  daemon = await DaemonSlice.start();
  bridges = daemon.get<NetworkDrivers>(NetworkDriversOf.token as never).get('bridge') as unknown as FakeNetworkDriver;
  await daemon.addPool();
  for (const [at, name] of ['one', 'two'].entries()) {
    await daemon.ok('POST', '/1.0/network-acls', { name });
    const config = { 'ipv4.address': `10.9.${at}.1/24`, 'ipv6.address': 'none', 'security.acls': name };
    await daemon.ok('POST', '/1.0/networks', { name, config });
  }
});
afterEach(() => bridges.failures.rules.clear());
afterAll(() => daemon.dispose());

const dropFrom = (acl: string, source: string): ReturnType<DaemonSlice['ask']> =>
  daemon.ask('PUT', `/1.0/network-acls/${acl}`, { ingress: [{ action: 'drop', state: 'enabled', source }] });
const warningsOf = async (type: string): Promise<string[]> =>
  (await daemon.ok<Warning[]>('GET', '/1.0/warnings?recursion=1')).filter((one) => one.type === type).map(({ status }) => status);

test('an ACL change that a network cannot apply fails, and the other network is still served with a warning', async () => {
  bridges.failures.rules.set('one', 'nft: out of memory, sorry');
  expect(await dropFrom('one', '192.0.2.1')).toMatchObject({
    status: 500,
    error: expect.stringMatching(/saved but not in effect.*network "one": nft: out of memory/),
  });
  const other = await dropFrom('two', '192.0.2.2');
  expect([other.status, decodeURIComponent(String(other.headers['x-incus-warning']))]).toEqual([
    200,
    'The server still cannot configure network "one": nft: out of memory, sorry',
  ]);
  expect((await dropFrom('one', '192.0.2.3')).status).toBe(500);
  bridges.failures.rules.clear();
  const mended = await dropFrom('one', '192.0.2.4');
  expect([mended.status, mended.headers['x-incus-warning']]).toEqual([200, undefined]);
});

test('a forward that cannot be applied is not created', async () => {
  bridges.failures.rules.set('two', 'nft failed');
  const { error } = await daemon.ask('POST', '/1.0/networks/two/forwards', { listen_address: '192.0.2.10' });
  expect(error).toBe('Failed creating forward: the server could not apply it to network "two": nft failed');
  expect(await daemon.ok('GET', '/1.0/networks/two/forwards')).toEqual([]);
});

test('a forward stays, with a warning, when its network is applied without one NIC', async () => {
  const failure = new PartlyApplied([{ fault: new Fault('internal', 'NIC without an address') }]);
  const applyRules = jest.spyOn(bridges, 'applyRules').mockRejectedValue(failure);
  const { status, headers } = await daemon.ask('POST', '/1.0/networks/two/forwards', { listen_address: '192.0.2.11' });
  const calls = applyRules.mock.calls.length;
  applyRules.mockRestore();
  expect([status, calls]).toEqual([201, 1]);
  expect(decodeURIComponent(String(headers['x-incus-warning']))).toContain('still cannot configure network "two": NIC without an address');
  expect(await daemon.ok('GET', '/1.0/networks/two/forwards')).toHaveLength(1);
  const mended = await daemon.ask('DELETE', '/1.0/networks/two/forwards/192.0.2.11');
  expect([mended.status, mended.headers['x-incus-warning']]).toEqual([200, undefined]);
});

test('a failed link counts against the change that added it, even if it worked at first', async () => {
  const store = { revision: 5 };
  const partial = new PartialFailures(store as never, { setUnavailable: () => undefined } as never);
  const network = { id: 1, project: 'default', name: 'n' };
  const linkedTo = (...names: string[]) =>
    ({ ...network, overlay: { transits: names.map((name) => ({ name })) } }) as unknown as NetworkSpec;
  await partial.record(linkedTo('old'), () => Promise.resolve());
  store.revision = 9;
  const failure = new PartlyApplied(['old', 'new'].map((transit) => ({ transit, fault: new Fault('unavailable', transit) })));
  await partial.record(linkedTo('old', 'new'), () => Promise.reject(failure));
  expect(partial.of(network).map(({ reason, revision }) => `${reason} ${revision}`)).toEqual(['old 5', 'new 9']);
});

test('an ACL change that a running instance cannot apply fails and raises a warning until it is applied', async () => {
  await daemon.ok('POST', '/1.0/network-acls', { name: 'nic' });
  const devices = { eth0: { type: 'nic', network: 'two', 'security.acls': 'nic' } };
  const post = { name: 'c1', source: { type: 'none' }, devices, start: true };
  expect(await daemon.outcome(await daemon.ask('POST', '/1.0/instances', post))).toBe('');
  const containers = daemon.get(InstanceRuntime).driver('container') as FakeDriver;
  // The background pass and the pass of the request may each try.
  const update = containers.update.bind(containers);
  containers.update = () => Promise.reject(new Fault('internal', 'nft failed'));
  expect((await dropFrom('nic', '192.0.2.1')).error).toMatch(/saved but not in effect.*instance "c1": nft failed/);
  await until(async () => (await warningsOf('A saved change is not in effect')).join() === 'new', 10_000, 'the warning');
  expect((await dropFrom('one', '192.0.2.5')).status).toBe(200);
  containers.update = update;
  expect((await dropFrom('nic', '192.0.2.2')).status).toBe(200);
  await until(async () => (await warningsOf('A saved change is not in effect')).join() === 'resolved', 10_000, 'the end of the warning');
});

test('an ACL change reaches an instance that is starting', async () => {
  const runtime = daemon.get(InstanceRuntime);
  const containers = runtime.driver('container') as FakeDriver;
  expect(await daemon.outcome(await daemon.ask('PUT', '/1.0/instances/c1/state', { action: 'stop', force: true }))).toBe('');
  const { id } = daemon.store.readNow((view) => getInstance(view, 'default', 'c1'));
  const start = containers.start.bind(containers);
  let change: ReturnType<typeof dropFrom> | undefined;
  containers.start = async (...given) => {
    const events = daemon.events.length;
    change = dropFrom('nic', '192.0.2.77');
    await until(() => daemon.events.length > events, 10_000, 'the commit of the ACL');
    return start(...given);
  };
  expect(await daemon.outcome(await daemon.ask('PUT', '/1.0/instances/c1/state', { action: 'start' }))).toBe('');
  expect((await change)?.status).toBe(200);
  expect(JSON.stringify(runtime.applied(id))).toContain('192.0.2.77');
});
