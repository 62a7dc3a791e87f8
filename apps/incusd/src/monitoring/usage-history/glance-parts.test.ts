import { expect, test } from '@jest/globals';
import type { InstanceStateNetwork } from '@incus/api/instances/instance-state.js';
import { globalAddresses, sparklineOf } from './glance-parts.js';

const nic = (hostName: string, addresses: readonly string[], scope = 'global'): InstanceStateNetwork =>
  ({ host_name: hostName, addresses: addresses.map((address) => ({ address, scope, family: '', netmask: '' })) }) as InstanceStateNetwork;

test('addresses are global, IPv4 first, and those of NIC devices first', () => {
  const network = { docker0: nic('', ['172.17.0.1']), eth0: nic('veth1', ['fd42::2', '10.0.0.2']), lo: nic('', ['127.0.0.1'], 'local') };
  expect(globalAddresses(network)).toEqual(['10.0.0.2', '172.17.0.1', 'fd42::2']);
});

test('a guest cannot show text or a long list as its addresses', () => {
  const many = Array.from({ length: 200 }, (_, at) => `10.0.0.${at}`);
  expect(globalAddresses({ eth0: nic('tap1', ['<b>', 'fd42::2%any-text', ...many]) })).toEqual(many.slice(0, 16));
});

test('a step of a sparkline is the average of its measured values', () => {
  expect(sparklineOf([...Array.from({ length: 357 }, () => null), 1, null, 2])).toEqual([...Array.from({ length: 29 }, () => null), 1.5]);
});
