import { describe, expect, test } from '@jest/globals';
import { allocateAddress, pinAddresses, yielded } from './bridge/address-allocation.js';
import { bridgeSettings } from './config/bridge-settings.js';
import { parsePidFile, pidFile } from './bridge/dnsmasq.process.js';
import { hostFileName, hostFiles, hostLine, parseHostLine, servedNames } from './bridge/dnsmasq-hosts.js';
import type { NicReservation } from './driver.js';
import { formatIp, parseIp } from './addresses/ip-address.js';

const hwaddr = '10:66:6A:00:00:0A';
const nic: NicReservation = { instanceKey: 'web1', dnsName: 'web1', device: 'eth0', hwaddr, ipv4: undefined, ipv6: undefined };

describe('static entries', () => {
  test.each([
    [nic, 'managed', '10:66:6a:00:00:0a,web1\n'],
    [{ ...nic, ipv4: '10.1.2.9' }, 'managed', '10:66:6a:00:00:0a,10.1.2.9,web1\n'],
    [{ ...nic, ipv4: '10.1.2.9', ipv6: 'fd42::9' }, 'dynamic', '10:66:6a:00:00:0a,10.1.2.9,[fd42::9]\n'],
    [nic, 'none', undefined],
    [{ ...nic, dnsName: 'ignore' }, 'managed', '10:66:6a:00:00:0a,ignore.\n'],
    [{ ...nic, dnsName: '12h' }, 'managed', '10:66:6a:00:00:0a,12h.\n'],
    [{ ...nic, dnsName: 'h12' }, 'managed', '10:66:6a:00:00:0a,h12\n'],
  ] as const)('%j in mode %s', (reservation, mode, line) => {
    expect(hostLine(reservation, mode)).toBe(line);
  });

  test('a value that would start a line or field of its own is refused', () => {
    expect(() => hostLine({ ...nic, dnsName: 'web1\nother' }, 'managed')).toThrow('Invalid DNS name');
    expect(() => hostLine({ ...nic, dnsName: 'web1,10.0.0.1' }, 'managed')).toThrow('Invalid DNS name');
    expect(() => hostLine({ ...nic, ipv4: '10.0.0.1,set:x' }, 'managed')).toThrow('Not an IPv4 address');
    expect(() => hostLine({ ...nic, hwaddr: 'id:*' }, 'managed')).toThrow('Invalid MAC address');
    expect(() => hostFileName({ instanceKey: '../x', device: 'eth0' })).toThrow('Invalid instance name');
  });

  test('a new instance leaves a fixed address to the NIC that has it', () => {
    const other = { hwaddr: '10:66:6a:00:00:0b', ipv4: '10.1.2.9', ipv6: undefined, name: 'web0' };
    const there = { reserved: new Map([['web0.eth0', other]]), leases: [] };
    expect(yielded({ ...nic, ipv4: '10.1.2.9', ipv6: 'fd42::9' }, there)).toMatchObject({ ipv4: undefined, ipv6: 'fd42::9' });
    expect(yielded({ ...nic, ipv4: '10.1.2.10' }, there).ipv4).toBe('10.1.2.10');
    // After a rename it is still the same NIC.
    expect(yielded({ ...nic, hwaddr: other.hwaddr, ipv4: '10.1.2.9' }, there).ipv4).toBe('10.1.2.9');
  });

  test('loopback names of the host are not served', () => {
    const hosts = '127.0.0.1 localhost\n127.0.1.1\tbox.lan box\n::1 localhost\n# lab\n10.1.1.1 db.lan\nfd00::1 db.lan\n';
    expect(servedNames(hosts)).toBe('# lab\n10.1.1.1 db.lan\nfd00::1 db.lan\n');
  });

  test('slashes in device names do not leave the directory nor collide', () => {
    expect(hostFileName({ instanceKey: 'web1', device: 'a/b' })).toBe('web1.a-b');
    expect(hostFileName({ instanceKey: 'web1', device: 'a-b' })).toBe('web1.a--b');
  });

  test('of two instances with the same static address the first keeps it', () => {
    const copies = [
      { ...nic, ipv4: '10.1.2.9' },
      { ...nic, instanceKey: 'web2', ipv4: '10.1.2.9' },
      { ...nic, instanceKey: 'web3' },
    ];
    expect([...hostFiles(copies, 'managed').keys()]).toEqual(['web1.eth0', 'web3.eth0']);
  });

  test('a written hosts line is parsed back', () => {
    expect(parseHostLine('10:66:6a:00:00:0a,10.1.2.9,[fd42::9],web1\n')).toEqual({
      hwaddr: '10:66:6a:00:00:0a',
      ipv4: '10.1.2.9',
      ipv6: 'fd42::9',
      name: 'web1',
    });
  });
});

describe('pinned addresses', () => {
  const config = { 'ipv4.address': '10.1.2.1/29', 'ipv6.address': 'fd42::1/64' };
  const settings = bridgeSettings('br0', config);
  const none = { own: undefined, leased: undefined, used: new Set<bigint>() };
  const v4 = (last: number): bigint => parseIp(`10.1.2.${last}`)?.value ?? 0n;
  const text = (address: ReturnType<typeof allocateAddress>): string | undefined => (address === undefined ? undefined : formatIp(address));

  test('a NIC gets the first address that is neither the gateway nor in use', () => {
    expect(text(allocateAddress(settings, 4, hwaddr, { ...none, used: new Set([v4(2), v4(3)]) }))).toBe('10.1.2.4');
  });

  test('a NIC keeps its address while that is in the subnet', () => {
    expect(text(allocateAddress(settings, 4, hwaddr, { ...none, own: parseIp('10.1.2.6') }))).toBe('10.1.2.6');
    expect(text(allocateAddress(settings, 4, hwaddr, { ...none, own: parseIp('10.7.7.7'), leased: parseIp('10.1.2.5') }))).toBe('10.1.2.5');
  });

  test('IPv6 is what SLAAC gives, unless ranges say otherwise', () => {
    expect(text(allocateAddress(settings, 6, hwaddr, none))).toBe('fd42::1266:6aff:fe00:a');
    const ranged = bridgeSettings('br0', { ...config, 'ipv6.dhcp.stateful': 'true', 'ipv6.dhcp.ranges': 'fd42::10-fd42::20' });
    expect(text(allocateAddress(ranged, 6, hwaddr, none))).toBe('fd42::10');
  });

  test('a network without DHCP gives no address, and a full range is an error', () => {
    expect(allocateAddress(bridgeSettings('br0', { ...config, 'ipv4.dhcp': 'false' }), 4, hwaddr, none)).toBeUndefined();
    const full = new Set([2, 3, 4, 5, 6].map(v4));
    expect(() => allocateAddress(settings, 4, hwaddr, { ...none, used: full })).toThrow('No available IP could not be found');
  });

  test('addresses in use are read from the files of the network', () => {
    const reserved = new Map([['other.eth0', parseHostLine('10:66:6a:00:00:0b,10.1.2.2,other')]]);
    const leases = [{ address: '10.1.2.3', hostname: 'x', hwaddr: '10:66:6a:00:00:0c', iaid: '', clientId: '' }];
    expect(pinAddresses(settings, { ...nic, pin: [4] }, { reserved, leases })).toMatchObject({ ipv4: '10.1.2.4', ipv6: undefined });
    expect(pinAddresses(settings, nic, { reserved, leases })).toEqual(nic);
  });
});

describe('pid file', () => {
  test('is parsed back, and has the pid where Incus reads it', () => {
    const text = pidFile({ pid: 4711, startTicks: '123456', args: ['--pid-file=', 'x: y'] });
    expect(parsePidFile(text)).toEqual({ pid: 4711, startTicks: '123456' });
    expect(text).toContain('\npid: 4711\n');
    expect(text).toContain('args: ["--pid-file=", "x: y"]');
  });

  test.each(['', 'pid: 1\n', 'pid: x\n', 'nothing'])('%j names no process', (text) => {
    expect(parsePidFile(text)).toBeUndefined();
  });
});
