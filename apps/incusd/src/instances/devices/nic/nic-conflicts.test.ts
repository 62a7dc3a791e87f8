import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../../test/fixtures/daemon-slice.js';

const MAC = '00:16:3e:00:00:01';
const nic = (more: object = {}): object => ({ devices: { eth0: { type: 'nic', network: 'br', ...more } } });

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  for (const [name, subnet] of [
    ['br', 5],
    ['other', 6],
  ] as const)
    await slice.ok('POST', '/1.0/networks', {
      name,
      type: 'bridge',
      config: { 'ipv4.address': `10.0.${subnet}.1/24`, 'ipv6.address': `fd00:${subnet}::1/64`, 'ipv6.dhcp.stateful': 'true' },
    });
  for (const name of ['first', 'second']) await make(name, nic());
  await change('first', nic({ hwaddr: MAC, 'ipv4.address': '10.0.5.9', 'ipv6.address': 'fd00:5::9' }));
});
afterAll(() => slice.dispose());

const make = async (name: string, more: object): Promise<void> =>
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', { name, source: { type: 'none' }, ...more }))).toBe('');
const change = (name: string, put: object): Promise<unknown> => slice.ok('PATCH', `/1.0/instances/${name}`, put);
const refusal = async (name: string, put: object): Promise<string> => {
  const answer = await slice.ask('PATCH', `/1.0/instances/${name}`, put);
  expect(answer.status).toBe(409);
  return answer.error;
};
const start = async (name: string): Promise<string> =>
  slice.outcome(await slice.ask('PUT', `/1.0/instances/${name}/state`, { action: 'start' }));

test('a NIC cannot get an address that a different NIC on its network has', async () => {
  const said = (what: string): string => `Failed update validation for device "eth0": ${what} already defined on another NIC`;
  expect(await refusal('second', nic({ hwaddr: MAC.toUpperCase() }))).toBe(said(`MAC address "${MAC}"`));
  expect(await refusal('second', nic({ 'ipv4.address': '10.0.5.9' }))).toBe(said('IP address "10.0.5.9"'));
  expect(await refusal('second', nic({ 'ipv6.address': 'fd00:5:0::9' }))).toBe(said('IP address "fd00:5::9"'));
  const eth1 = { type: 'nic', nictype: 'bridged', parent: 'br', hwaddr: MAC };
  expect(await refusal('first', { devices: { eth1 } })).toBe(
    `Failed add validation for device "eth1": MAC address "${MAC}" already defined on another NIC`,
  );
  await change('second', nic({ network: 'other', hwaddr: MAC }));
  // The NIC's own address does not count as taken.
  await change('first', nic({ hwaddr: MAC, 'ipv4.address': '10.0.5.10' }));
});

test('two NICs of an instance cannot share a DNS name on one network', async () => {
  const pair = { eth0: { type: 'nic', network: 'br' }, eth1: { type: 'nic', nictype: 'bridged', parent: 'br' } };
  const said = (verb: string, devices: string): string =>
    `Failed ${verb} validation for device "${devices.slice(1, 5)}": Instance DNS name "twice" conflict between ${devices} because both are connected to same network`;
  await make('twice', { devices: pair });
  expect(await start('twice')).toBe(said('start', '"eth0" and "eth1"'));
  const elsewhere = { type: 'nic', network: 'other' };
  await change('twice', { devices: { eth1: elsewhere } });
  expect(await start('twice')).toBe('');
  expect(await refusal('twice', { devices: { eth1: pair.eth1 } })).toBe(said('add', '"eth1" and "eth0"'));
  expect(await refusal('twice', { devices: { eth2: pair.eth0 } })).toBe(said('add', '"eth2" and "eth0"'));
  await slice.ok('PATCH', '/1.0/networks/br', { config: { 'dns.mode': 'none' } });
  await change('twice', { devices: { eth2: pair.eth0 } });
  await slice.ok('PATCH', '/1.0/networks/br', { config: { 'dns.mode': 'managed' } });
  // Existing NICs may stay as they are.
  await change('twice', { devices: { eth2: { ...pair.eth0, 'limits.egress': '1Mbit' } } });
});

test('a copy keeps duplicate addresses, but cannot start with them', async () => {
  await make('copy', { source: { type: 'copy', source: 'first' } });
  const taken = /^Failed start validation for device "eth0": (MAC|IP) address ".*" already defined on another NIC$/;
  expect(await start('copy')).toMatch(taken);
  expect(await start('first')).toBe('');
  expect(await start('copy')).toMatch(taken);
  await change('copy', nic());
  expect(await start('copy')).toBe('');
});

test('an address from a profile is checked for duplicates, too', async () => {
  await slice.ok('POST', '/1.0/profiles', { name: 'fixed', ...nic({ 'ipv4.address': '10.0.5.77' }) });
  for (const name of ['p1', 'p2']) await make(name, { profiles: ['default', 'fixed'] });
  expect(await start('p1')).toBe('');
  expect(await start('p2')).toContain('IP address "10.0.5.77" already defined on another NIC');
  expect(await refusal('second', nic({ 'ipv4.address': '10.0.5.77' }))).toContain('already defined on another NIC');
});
