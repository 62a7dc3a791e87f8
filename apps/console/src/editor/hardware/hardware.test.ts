import { expect, test } from '@jest/globals';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import { bootOrderOf, withBootOrder } from './boot-order.js';
import { choiceOf, choicesOf, connected } from './network-choice.js';

const DEVICES: DevicesMap = {
  eth0: { type: 'nic', network: 'br0' },
  root: { type: 'disk', path: '/', pool: 'fast' },
  data: { type: 'disk', pool: 'fast', source: 'data' },
  share: { type: 'disk', source: '/srv', path: '/srv' },
  installer: { type: 'disk', pool: 'fast', source: 'iso', 'boot.priority': '10' },
};

test('priorities come first, then the root disk, other disks and NICs', () =>
  expect(bootOrderOf(DEVICES)).toEqual(['installer', 'root', 'data', 'eth0']));

const ordersOf = (names: readonly string[]): string[][] =>
  names.length === 0 ? [[]] : names.flatMap((first, at) => ordersOf(names.toSpliced(at, 1)).map((rest) => [first, ...rest]));

test('every order can be reached', () => {
  const orders = ordersOf(bootOrderOf(DEVICES));
  expect(orders.map((order) => bootOrderOf({ ...DEVICES, ...withBootOrder(DEVICES, order) }))).toEqual(orders);
});

test('only the device that moves to the front is changed', () =>
  expect(Object.keys(withBootOrder(DEVICES, ['data', 'installer', 'root', 'eth0']))).toEqual(['data']));

test("a NIC changes between a network and the host's bridge, and keeps its other options", () => {
  const networks = [
    { name: 'lo', type: 'loopback', managed: false },
    { name: 'eno1', type: 'physical', managed: false },
    { name: 'vmbr0', type: 'bridge', managed: false },
    { name: 'br0', type: 'bridge', managed: true },
  ];
  expect(choicesOf(networks).map(({ value }) => value)).toEqual(['br0', 'bridged:vmbr0', 'macvlan:eno1']);
  const nic = { type: 'nic', network: 'br0', mtu: '1400' };
  const bridged = connected(nic, 'bridged:vmbr0');
  expect(bridged).toEqual({ type: 'nic', nictype: 'bridged', parent: 'vmbr0', mtu: '1400' });
  expect([choiceOf(bridged), connected(bridged, 'br0')]).toEqual(['bridged:vmbr0', nic]);
});
