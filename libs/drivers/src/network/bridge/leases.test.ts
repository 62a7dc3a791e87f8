import { describe, expect, test } from '@jest/globals';
import { listLeases, parseLeaseFile } from './leases.js';

const mac = '10:66:6a:92:f3:c1';
const file = `1700000000 ${mac} 10.1.2.50 c1 01:${mac}
1700000000 10:66:6a:00:00:99 10.1.2.51 stranger *
duid 00:01:00:01:2b:aa:bb:cc:10:66:6a:00:00:01
1700000000 1875094469 fd42::50 c1 00:01:00:01:2b:aa:bb:cc:${mac}
`;

describe('leases', () => {
  test('reads the lease file, IPv6 by its DUID', () => {
    const { leases, serverDuid } = parseLeaseFile(file);
    expect(serverDuid).toBe('00:01:00:01:2b:aa:bb:cc:10:66:6a:00:00:01');
    expect(leases.map((lease) => [lease.address, lease.hwaddr])).toEqual([
      ['10.1.2.50', mac],
      ['10.1.2.51', '10:66:6a:00:00:99'],
      ['fd42::50', mac],
    ]);
  });

  test('a short or missing client ID breaks no other lease', () => {
    const odd = ['1 7 fd42::7 a 00', '1 8 fd42::8 b *', '1 9 fd42::9 c', 'duid', '1'].join('\n');
    const { leases } = parseLeaseFile(`${odd}\n${file}`);
    expect(leases.map(({ hwaddr }) => hwaddr)).toEqual(['', '', mac, '10:66:6a:00:00:99', mac]);
  });

  test('lists gateway, static, SLAAC and dynamic leases, but none of unknown MAC addresses', () => {
    const known = [{ hostname: 'c1', hwaddr: mac.toUpperCase(), ipv4: '10.1.2.200', ipv6: undefined }];
    const config = { 'ipv4.address': '10.1.2.1/24', 'ipv6.address': 'fd42::1/64' };
    expect(listLeases({ network: 'br0', config, known, location: 'm1', leaseFile: file })).toEqual([
      { hostname: 'br0.gw', hwaddr: '', address: '10.1.2.1', type: 'gateway', location: '' },
      { hostname: 'br0.gw', hwaddr: '', address: 'fd42::1', type: 'gateway', location: '' },
      { hostname: 'c1', hwaddr: mac, address: '10.1.2.200', type: 'static', location: 'm1' },
      { hostname: 'c1', hwaddr: mac, address: 'fd42::1266:6aff:fe92:f3c1', type: 'dynamic', location: 'm1' },
      { hostname: 'c1', hwaddr: mac, address: '10.1.2.50', type: 'dynamic', location: 'm1' },
      { hostname: 'c1', hwaddr: '', address: 'fd42::50', type: 'dynamic', location: 'm1' },
    ]);
  });

  test('a static lease in use is one row, and stateful DHCPv6 has no SLAAC row', () => {
    const known = [{ hostname: 'c1', hwaddr: mac, ipv4: '10.1.2.50', ipv6: 'fd42::50', location: 'm2' }];
    const config = { 'ipv4.address': '10.1.2.1/24', 'ipv6.address': 'fd42::1/64', 'ipv6.dhcp.stateful': 'true' };
    const rows = listLeases({ network: 'br0', config, known, location: 'm1', leaseFile: file }).filter((row) => row.type !== 'gateway');
    expect(rows.map((row) => [row.address, row.type, row.location])).toEqual([
      ['10.1.2.50', 'static', 'm2'],
      ['fd42::50', 'static', 'm2'],
    ]);
  });
});
