import { afterEach, beforeEach, expect, test } from '@jest/globals';
import type { NetworkAllocations } from '@incus/api/networks/network.js';
import { NetworksSlice } from '../../../../../test/fixtures/networks-slice.js';

let slice: NetworksSlice;
beforeEach(async () => {
  slice = await NetworksSlice.start();
  await slice.ok('POST', '/1.0/networks', {
    name: 'br0',
    config: { 'ipv4.address': '192.0.2.1/24', 'ipv4.nat': 'true', 'ipv6.address': 'none' },
  });
});
afterEach(() => slice.dispose());

const URL = '/1.0/networks/br0/forwards';
const targets = (): (string | undefined)[] =>
  (slice.driver.running()[0]?.spec.forwards ?? []).map(({ config }) => config['target_address']);
const refusal = async (...request: Parameters<NetworksSlice['ask']>): Promise<[number, string]> => {
  const { status, error } = await slice.ask(...request);
  return [status, error];
};

test('a forward is applied to the firewall when it is created, replaced, patched and deleted', async () => {
  const made = await slice.ask('POST', URL, { listen_address: '2001:DB8::0001' });
  expect([made.status, made.location]).toEqual([201, `${URL}/2001:db8::1`]);
  await slice.ok('POST', URL, { listen_address: '198.51.100.1', config: { target_address: '192.0.2.2' } });
  expect(targets()).toEqual(['192.0.2.2', undefined]);
  await slice.ok('PATCH', `${URL}/198.51.100.1`, { config: { target_address: '192.0.2.3' }, ports: [] });
  expect(targets()).toEqual(['192.0.2.3', undefined]);
  expect(await slice.ok('GET', `${URL}/198.51.100.1`)).toEqual({
    description: '',
    config: { target_address: '192.0.2.3' },
    ports: [],
    listen_address: '198.51.100.1',
    location: 'none',
  });
  await slice.ok('DELETE', `${URL}/198.51.100.1`);
  expect(targets()).toEqual([undefined]);
  expect(await slice.ok('GET', URL)).toEqual([`${URL}/2001:db8::1`]);
  expect(slice.actions().filter((action) => action.includes('forward'))).toEqual([
    `network-forward-created ${URL}/2001:db8::1`,
    `network-forward-created ${URL}/198.51.100.1`,
    `network-forward-updated ${URL}/198.51.100.1`,
    `network-forward-deleted ${URL}/198.51.100.1`,
  ]);
});

test('a listen address that is already in use is refused', async () => {
  await slice.ok('POST', '/1.0/networks', { name: 'br1', config: { 'ipv4.address': '203.0.113.1/24', 'ipv6.address': 'none' } });
  await slice.ok('PUT', '/1.0/networks/br1', { config: { 'ipv4.address': '203.0.113.1/24', 'ipv4.nat': 'false', 'ipv6.address': 'none' } });
  await slice.ok('POST', URL, { listen_address: '198.51.100.1' });
  expect(await refusal('POST', URL, { listen_address: '198.51.100.1' })).toEqual([
    409,
    'Failed creating forward: A forward for that listen address already exists',
  ]);
  for (const [url, address] of [
    [URL, '203.0.113.7'],
    ['/1.0/networks/br1/forwards', '198.51.100.1'],
  ] as const)
    expect(await refusal('POST', url, { listen_address: address })).toEqual([
      400,
      `Failed creating forward: Forward listen address "${address}/32" overlaps with another network or NIC`,
    ]);
});

test('allocations list networks and forwards', async () => {
  await slice.ok('POST', URL, { listen_address: '198.51.100.1' });
  const shown = (await slice.ok('GET', '/1.0/network-allocations')) as NetworkAllocations[];
  expect(shown.map(({ addresses, type, nat, used_by }) => [addresses, type, nat, used_by])).toEqual([
    ['192.0.2.1/24', 'network', true, '/1.0/networks/br0'],
    ['198.51.100.1/32', 'network-forward', false, `${URL}/198.51.100.1`],
  ]);
  expect(await slice.ok('GET', '/internal/debug/bgp')).toMatchObject({
    server: { running: false },
    prefixes: [{ prefix: '198.51.100.1/32' }],
  });
});
