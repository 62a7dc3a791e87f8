import { describe, expect, test } from '@jest/globals';
import {
  contains,
  eui64Address,
  formatCidr,
  formatIp,
  networkOf,
  nthAddress,
  overlaps,
  parseCidr,
  parseIp,
  type IpInterface,
} from './ip-address.js';

function cidr(text: string): IpInterface {
  const parsed = parseCidr(text);
  if (parsed === undefined) throw new Error(text);
  return parsed;
}

describe('addresses', () => {
  test.each([
    ['10.0.0.1', '10.0.0.1'],
    ['::', '::'],
    ['::1', '::1'],
    ['fd42:0:0:1:0:0:0:1', 'fd42:0:0:1::1'],
    ['FD42:00AB::', 'fd42:ab::'],
    ['1:0:2:3:4:5:6:7', '1:0:2:3:4:5:6:7'],
    ['::ffff:10.1.2.3', '10.1.2.3'],
  ])('%s is spelled %s', (text, spelled) => {
    const parsed = parseIp(text);
    expect(parsed === undefined ? undefined : formatIp(parsed)).toBe(spelled);
  });

  test.each(['', '10.0.0', '10.0.0.256', '10.0.0.01', 'fe80::1%eth0', '1::2::3', '12345::', 'x'])('%j is refused', (text) => {
    expect(parseIp(text)).toBeUndefined();
  });

  test('counts within a network from both ends', () => {
    expect([0, 2, -1, -2].map((n) => formatIp(nthAddress(cidr('10.1.2.9/24'), n)))).toEqual([
      '10.1.2.0',
      '10.1.2.2',
      '10.1.2.255',
      '10.1.2.254',
    ]);
    expect(formatIp(nthAddress(cidr('fd42:1::1/64'), -1))).toBe('fd42:1::ffff:ffff:ffff:ffff');
  });

  test('a subnet contains its addresses and overlaps its supernet', () => {
    expect(formatCidr(networkOf(cidr('10.1.2.9/23')))).toBe('10.1.2.0/23');
    expect(contains(cidr('10.1.2.0/23'), cidr('10.1.3.1/32').address)).toBe(true);
    expect(contains(cidr('10.1.2.0/23'), cidr('10.1.4.1/32').address)).toBe(false);
    expect(overlaps(cidr('10.0.0.0/8'), cidr('10.1.2.1/24'))).toBe(true);
    expect(overlaps(cidr('10.1.2.0/24'), cidr('10.1.3.0/24'))).toBe(false);
    expect(overlaps(cidr('10.1.2.0/24'), cidr('fd42::/64'))).toBe(false);
  });

  test('the SLAAC address of a MAC', () => {
    const address = eui64Address(cidr('2001:db8:1::1/64'), '10:66:6a:92:f3:c1');
    expect(address === undefined ? undefined : formatIp(address)).toBe('2001:db8:1:0:1266:6aff:fe92:f3c1');
    expect(eui64Address(cidr('10.0.0.1/24'), '10:66:6a:92:f3:c1')).toBeUndefined();
    expect(eui64Address(cidr('fd42::1/64'), 'nonsense')).toBeUndefined();
  });
});
