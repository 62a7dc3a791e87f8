import { describe, expect, test } from '@jest/globals';
import { bridgeBatch, parseObserved, tunnelBatch, type ObservedBridge } from './bridge-links.js';
import { bridgeSettings } from '../config/bridge-settings.js';

const mac = '10:66:6a:00:00:01';
const settings = bridgeSettings('br0', {
  'ipv4.address': '10.1.2.1/24',
  'ipv6.address': 'fd42::1/64',
  'ipv4.routes': '10.9.0.0/16, 192.0.2.1/32',
});
const asWanted: ObservedBridge = {
  mtu: 1500,
  hwaddr: mac,
  up: true,
  addresses: ['10.1.2.1/24', 'fd42::1/64'],
  routes: ['10.9.0.0/16', '192.0.2.1/32'],
};

describe('bridge commands', () => {
  test('a new bridge gets all its settings, with an explicit MTU', () => {
    expect(bridgeBatch('br0', settings, mac, undefined)).toEqual([
      'link set dev br0 mtu 1500',
      'link set dev br0 up',
      'addr add 10.1.2.1/24 dev br0',
      'addr add fd42::1/64 dev br0',
      'route add 10.9.0.0/16 dev br0 proto static',
      'route add 192.0.2.1/32 dev br0 proto static',
    ]);
  });

  test('a bridge that already matches needs no commands', () => {
    expect(bridgeBatch('br0', settings, mac, asWanted)).toEqual([]);
  });

  test('new addresses are added before old ones are deleted', () => {
    const observed = {
      ...asWanted,
      mtu: 1400,
      hwaddr: '10:66:6a:00:00:02',
      up: false,
      addresses: ['10.5.5.1/24', 'fd42::1/64'],
      routes: ['10.8.0.0/16'],
    };
    expect(bridgeBatch('br0', settings, mac, observed)).toEqual([
      'link set dev br0 mtu 1500',
      `link set dev br0 address ${mac}`,
      'link set dev br0 up',
      'addr add 10.1.2.1/24 dev br0',
      'route del 10.8.0.0/16 dev br0 proto static',
      'addr del 10.5.5.1/24 dev br0',
      'route add 10.9.0.0/16 dev br0 proto static',
      'route add 192.0.2.1/32 dev br0 proto static',
    ]);
  });

  test('an IPv6 address is deleted before it is added with a different prefix', () => {
    expect(bridgeBatch('br0', settings, mac, { ...asWanted, addresses: ['10.1.2.1/25', 'fd42::1/72'] })).toEqual([
      'addr del fd42::1/72 dev br0',
      'addr add 10.1.2.1/24 dev br0',
      'addr add fd42::1/64 dev br0',
      'addr del 10.1.2.1/25 dev br0',
    ]);
  });

  test('further IPv4 addresses go behind a new gateway, and stay otherwise', () => {
    const mesh = { ...settings, otherAddresses: ['10.1.2.254/32'] };
    const linesFor = (gateway: string): string[] =>
      bridgeBatch('br0', mesh, mac, { ...asWanted, addresses: [gateway, '10.1.2.254/32', 'fd42::1/64'] });
    expect(linesFor('10.1.2.1/24')).toEqual([]);
    expect(linesFor('10.1.2.9/24')).toEqual([
      'addr add 10.1.2.1/24 dev br0',
      'addr del 10.1.2.9/24 dev br0',
      'addr del 10.1.2.254/32 dev br0',
      'addr add 10.1.2.254/32 dev br0',
    ]);
  });

  test('the output of ip is parsed', () => {
    const link = {
      ifname: 'br0',
      flags: ['BROADCAST', 'UP'],
      mtu: 1500,
      address: mac,
      addr_info: [
        { family: 'inet', local: '10.1.2.1', prefixlen: 24, scope: 'global' },
        { family: 'inet6', local: 'fd42::1', prefixlen: 64, scope: 'global' },
        { family: 'inet6', local: 'fe80::1', prefixlen: 64, scope: 'link' },
      ],
    };
    const routes = [{ dst: '10.9.0.0/16' }, { dst: '192.0.2.1' }];
    const ports = [{ ifname: 'br0-a', flags: [], mtu: 1400, linkinfo: { info_kind: 'vxlan' } }];
    expect(parseObserved([[link], routes, ports])).toEqual({
      bridge: { ...asWanted, addresses: [...asWanted.addresses, 'fe80::1/64'] },
      ports: [{ name: 'br0-a', kind: 'vxlan' }],
    });
    expect(parseObserved([[], []])).toBeUndefined();
  });

  test('tunnels are rebuilt, ports of other kinds stay', () => {
    const tunnels = bridgeSettings('br0', {
      'tunnel.a.protocol': 'vxlan',
      'tunnel.a.id': '7',
      'tunnel.b.protocol': 'gre',
      'tunnel.b.local': '192.0.2.1',
      'tunnel.b.remote': '192.0.2.2',
      'tunnel.c.protocol': 'gre',
    });
    const ports = [
      { name: 'br0-a', kind: 'vxlan' },
      { name: 'veth1', kind: 'veth' },
    ];
    expect(tunnelBatch('br0', tunnels, ports, 'eth0')).toEqual([
      'link del dev br0-a',
      'link add name br0-a type vxlan id 7 group 239.0.0.1 ttl 1 dstport 0 dev eth0',
      'link set dev br0-a mtu 1400 master br0 up',
      'link add name br0-b type gretap local 192.0.2.1 remote 192.0.2.2',
      'link set dev br0-b mtu 1400 master br0 up',
    ]);
  });
});
