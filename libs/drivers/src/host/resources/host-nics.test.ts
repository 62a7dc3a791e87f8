import { expect, test } from '@jest/globals';
import { nicOf } from './host-nics.js';

const UP = { flags: ['UP', 'LOWER_UP'], mtu: 1500 };

test('a card, a bond and a VLAN say what they are part of', () => {
  const port = nicOf({ ifname: 'eth0', flags: ['NO-CARRIER', 'UP'], mtu: 1500, master: 'bond0', linkinfo: {} }, -1);
  expect(port).toMatchObject({ type: 'physical', state: 'no-carrier', master: 'bond0', speed: null });
  const bond = nicOf({ ...UP, ifname: 'bond0', linkinfo: { info_kind: 'bond', info_data: { mode: '802.3ad' } } }, 20_000);
  expect(bond).toMatchObject({ type: 'bond', state: 'up', bond_mode: '802.3ad', speed: 20_000, vlan: null });
  const addr_info = [
    { local: '10.0.0.5', prefixlen: 24, scope: 'global' },
    { local: 'fe80::1', prefixlen: 64, scope: 'link' },
  ];
  const vlan = nicOf({ ...UP, ifname: 'bond0.30', link: 'bond0', linkinfo: { info_kind: 'vlan', info_data: { id: 30 } }, addr_info }, 0);
  expect(vlan).toMatchObject({ parent: 'bond0', vlan: 30, addresses: ['10.0.0.5/24'] });
});
