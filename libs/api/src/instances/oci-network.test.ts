import { expect, test } from '@jest/globals';
import { dnsAliasesError } from '../devices/dns-aliases.js';
import { OCI_NETWORK_RULES, sharedNetworkError } from './oci-network.js';

test.each([
  ['oci.hostname', 'a b'],
  ['oci.hostname', 'a'.repeat(65)],
  ['oci.hosts', 'name'],
  ['oci.hosts', 'a\nb=192.0.2.1'],
  ['oci.hosts', '@own=192.0.2.1'],
  ['oci.dns.options', 'ndots:2\nnameserver 192.0.2.1'],
  ['oci.network', 'instance:other_web'],
  ['oci.network', 'bridge'],
])('%s refuses %j', (key, value) => expect(OCI_NETWORK_RULES[key]?.(value)).toEqual(expect.any(String)));

test.each(['a b', 'a\nb', 'a..b', '*.a', '_Gateway', 'a'.repeat(64)])('%j is no alias', (value) =>
  expect(dnsAliasesError(value)).toContain('Invalid alias'),
);

test('a shared network refuses NICs, and the keys that would have no effect', () => {
  const [host, other] = [{ 'oci.network': 'host' }, { 'oci.network': 'instance:vpn' }];
  expect(sharedNetworkError(host, 'eth0')).toContain('NIC "eth0"');
  expect(sharedNetworkError({ ...host, 'oci.dns.resolver': 'true' }, undefined)).toContain('"oci.dns.resolver"');
  expect(sharedNetworkError({ ...other, 'oci.hostname': 'a' }, undefined)).toContain('"oci.hostname"');
  expect(sharedNetworkError({ ...host, 'oci.hostname': 'a', 'oci.dns.resolver': 'false' }, undefined)).toBeUndefined();
});
