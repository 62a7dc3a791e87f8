import { expect, test } from '@jest/globals';
import { assignAddresses, type WantedAddresses } from './port-addresses.js';

const CONFIG = { 'ipv4.address': '10.7.0.1/29', 'ipv6.address': 'fd00::1/64' };
const NEW = { hwaddr: '10:66:6a:00:00:01', ipv4: undefined, ipv6: undefined, isBare: false, stored: undefined, current: undefined };
const [A, B, C, D] = ['10.7.0.2', '10.7.0.3', '10.7.0.4', '10.7.0.5'];

test.each<[string, Partial<WantedAddresses>[], (string | undefined)[]]>([
  ['stored addresses survive the loss of all ports', [{}, { stored: A }, { stored: D }], [B, A, D]],
  ['a port that somebody changed gets the stored address back', [{ stored: C, current: B }], [C]],
  ['a port without a stored address keeps its own', [{ stored: C }, { current: C }], [A, C]],
  ['the older of two NICs keeps an address that both have stored', [{ stored: C }, { stored: C }], [C, A]],
  [
    "a NIC that is given the stored address of another keeps its port's",
    [
      { stored: C, current: B },
      { stored: C, current: C },
    ],
    [B, C],
  ],
  ['a fixed address goes before a stored one, and to the older NIC', [{ stored: A }, { ipv4: A }, { ipv4: A }], [B, A, C]],
  ['an address outside the subnet is replaced', [{ stored: '10.9.0.4', current: '10.9.0.4' }], [A]],
  ['the last address is kept for health checks, so the fifth NIC gets none', [{}, {}, {}, {}, {}], [A, B, C, D, undefined]],
])('%s', (_, nics, expected) => {
  const wanted = nics.map((nic) => ({ ...NEW, ...nic }));
  expect(assignAddresses(CONFIG, wanted, []).map((addresses) => addresses?.ipv4)).toEqual(expected);
});

test('the address of a foreign port is not free, and IPv6 addresses follow from the MAC address', () => {
  expect(assignAddresses(CONFIG, [NEW], [A])).toEqual([{ ipv4: B, ipv6: 'fd00::1266:6aff:fe00:1' }]);
});
