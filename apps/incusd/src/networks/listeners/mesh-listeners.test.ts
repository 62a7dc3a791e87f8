import { afterEach, beforeEach, expect, test } from '@jest/globals';
import type { NetworkLoadBalancerState } from '@incus/api/networks/network-load-balancer.js';
import { NetworksSlice } from '../../../../../test/fixtures/networks-slice.js';

let slice: NetworksSlice;
const SUBNETS = { 'ipv4.address': '10.77.0.1/24', 'ipv4.nat': 'true', 'ipv6.address': 'none' };
const [FORWARDS, BALANCERS] = ['/1.0/networks/net0/forwards', '/1.0/networks/net0/load-balancers'];
const BALANCER = {
  listen_address: '198.51.100.2',
  backends: [{ name: 'one', target_address: '10.77.0.9' }],
  ports: [{ protocol: 'tcp', listen_port: '80', target_backend: ['one'] }],
};

beforeEach(async () => {
  slice = await NetworksSlice.start();
  await slice.ok('POST', '/1.0/networks', { name: 'net0', type: 'mesh', config: SUBNETS });
});
afterEach(() => slice.dispose());

const errorOf = async (...request: Parameters<NetworksSlice['ask']>): Promise<string> => (await slice.ask(...request)).error;
const announced = async (): Promise<string[]> =>
  ((await slice.ok('GET', '/internal/debug/bgp')) as { prefixes: { prefix: string }[] }).prefixes.map(({ prefix }) => prefix);

test.each([
  ['127.0.0.5', 'It is a loopback address'],
  ['224.0.0.5', 'It is a multicast address'],
  ['10.77.0.5', 'It is in the subnet of a managed network'],
  ['10.78.0.5', 'It is in the subnet of a managed network'],
  ['198.51.100.1', 'A different forward or load balancer has it'],
  ['2001:db8::1', 'The network has no IPv6 subnet'],
])('the listen address %s is refused', async (address, reason) => {
  await slice.ok('POST', '/1.0/networks', { name: 'br0', config: { ...SUBNETS, 'ipv4.address': '10.78.0.1/24' } });
  await slice.ok('POST', '/1.0/networks/br0/forwards', { listen_address: '198.51.100.1' });
  for (const url of [FORWARDS, BALANCERS]) expect(await errorOf('POST', url, { listen_address: address })).toContain(reason);
});

test("a load balancer refuses OVN's health checks, and knows nothing of an address without an instance", async () => {
  for (const key of ['healthcheck', 'healthcheck.interval'])
    expect(await errorOf('POST', BALANCERS, { ...BALANCER, config: { [key]: '1' } })).toContain('has no effect on a mesh network');
  await slice.ok('POST', BALANCERS, BALANCER);
  const { backend_health: health } = (await slice.ok('GET', `${BALANCERS}/198.51.100.2/state`)) as NetworkLoadBalancerState;
  expect(health).toEqual({ one: { address: '10.77.0.9', ports: [{ protocol: 'tcp', port: 80, status: 'unknown' }] } });
});

test('a new subnet must contain the targets', async () => {
  await slice.ok('POST', BALANCERS, BALANCER);
  const change = (subnet: string): Promise<string> =>
    errorOf('PUT', '/1.0/networks/net0', { config: { ...SUBNETS, 'ipv4.address': subnet } });
  expect(await change('10.79.0.1/24')).toContain('backend target address "10.77.0.9" that is not within the network subnet');
  expect(await change('10.77.0.1/16')).toBe('');
});

test('a forward gets no target after its network has lost the subnet', async () => {
  await slice.ok('POST', FORWARDS, { listen_address: '198.51.100.1' });
  await slice.ok('PUT', '/1.0/networks/net0', { config: { ...SUBNETS, 'ipv4.address': 'none' } });
  const ports = [{ protocol: 'tcp', listen_port: '22', target_address: '10.78.0.5' }];
  for (const content of [{ config: { target_address: '10.78.0.5' } }, { ports }])
    expect(await errorOf('PUT', `${FORWARDS}/198.51.100.1`, content)).toContain('has no IPv4 subnet');
});

test('BGP announces a listen address from its holder only, unless it does not float', async () => {
  await slice.ok('POST', FORWARDS, { listen_address: '198.51.100.1' });
  expect(await announced()).toEqual([]);
  await slice.sql("INSERT INTO floating_holders VALUES (1, '198.51.100.1', 1, '', 0)");
  expect(await announced()).toEqual(['198.51.100.1/32']);
  await slice.sql('DELETE FROM floating_holders');
  await slice.ok('PUT', '/1.0/networks/net0', { config: { ...SUBNETS, 'mesh.floating': 'false' } });
  expect(await announced()).toEqual(['198.51.100.1/32']);
});
