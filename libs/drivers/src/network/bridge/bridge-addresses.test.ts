import { expect, test } from '@jest/globals';
import { checkBridgeAddresses } from './bridge-addresses.js';

const BRIDGE = { 'ipv4.address': '10.1.2.1/24', 'ipv6.address': 'fd42::1/64' };
const check =
  (config: object, former?: object): (() => void) =>
  () =>
    checkBridgeAddresses('br0', { ...BRIDGE, ...config }, former as Record<string, string> | undefined);

test.each([
  [{ 'ipv4.address': '10.1.2.255/24' }, '"ipv4.address": "10.1.2.255/24" cannot be the address of a bridge'],
  [{ 'ipv4.address': '10.1.2.1/31' }, 'leaves no addresses for DHCP'],
  [{ 'ipv6.address': 'ff02::1/64' }, 'multicast'],
  [
    { 'ipv4.dhcp.ranges': '10.9.0.2-10.9.0.9' },
    `"ipv4.dhcp.ranges": Invalid IP range "10.9.0.2-10.9.0.9": "10.9.0.2" is not within the network's subnet`,
  ],
  [{ 'ipv4.dhcp.ranges': '10.1.2.5-10.1.2.9, 10.1.2.9-10.1.2.5' }, 'Its end comes before its start'],
  [{ 'ipv4.dhcp.ranges': '10.1.2.200-10.1.2.255' }, 'broadcast'],
  [{ 'ipv6.dhcp.ranges': 'fd43::2-fd43::9' }, 'is not within'],
  [{ 'ipv4.dhcp.gateway': '10.9.0.1' }, 'is not within'],
  [{ 'ipv4.nat.address': '0.0.0.0' }, 'Nothing can be sent from "0.0.0.0"'],
])('%j is refused', (config, error) => expect(check(config)).toThrow(error));

test.each([
  {},
  { 'ipv6.address': 'fe80::1/64' },
  {
    'ipv4.dhcp.ranges': '10.1.2.1-10.1.2.9,10.1.2.20-10.1.2.254',
    'ipv6.dhcp.ranges': 'fd42::2-fd42::ffff',
    'ipv4.dhcp.gateway': '10.1.2.9',
  },
  { 'ipv4.address': '10.1.2.1/31', 'ipv4.dhcp': 'false' },
  { 'ipv4.address': 'none', 'ipv4.dhcp.ranges': '10.9.0.2-10.9.0.9' },
  { 'ipv4.nat.address': '192.0.2.7' },
])('%j is fine', (config) => expect(check(config)).not.toThrow());

test('stored addresses are checked again only when the subnet changes', () => {
  const bad = { 'ipv4.dhcp.ranges': '10.9.0.2-10.9.0.9' };
  const former = { ...BRIDGE, ...bad };
  expect(check({ ...bad, 'user.a': 'b' }, former)).not.toThrow();
  expect(check({ ...bad, 'ipv4.address': '10.1.3.1/24' }, former)).toThrow('is not within');
});
