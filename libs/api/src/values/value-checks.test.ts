import { describe, expect, test } from '@jest/globals';

import { parseCidr, parseIp } from './address.js';
import { scheduleError } from './cron.js';
import { expiryAfter, expiryError } from './expiry.js';
import { formatFixed, quote } from './go-text.js';
import { parseRawIdmap, rawIdmapError } from './raw-idmap.js';
import { isTimestamp } from './time.js';
import {
  type Check,
  isCpuSet,
  isDhcpRouteList,
  isIpRange,
  isIpv4Cidr,
  isIpv4Network,
  isIpv6Network,
  isMac,
  isMtu,
  isUint32,
  isUuid,
  isVlanRange,
  listOf,
  oneOf,
} from './value-checks.js';

describe('checks speak as the contract does', () => {
  test.each<[string, Check, string, string | undefined]>([
    ['oneOf', oneOf('a', 'b'), 'c', 'Invalid value "c" (not one of [a b])'],
    ['listOf', listOf(oneOf('a')), 'a, b', 'Item "b": Invalid value "b" (not one of [a])'],
    ['uint32', isUint32, 'x', 'Invalid value for uint32 "x": strconv.ParseUint: parsing "x": invalid syntax'],
    [
      'uint32',
      isUint32,
      '4294967296',
      'Invalid value for uint32 "4294967296": strconv.ParseUint: parsing "4294967296": value out of range',
    ],
    ['mtu', isMtu, '10', 'Out of MTU range (1280-16384) "10"'],
    ['mac', isMac, 'zz', 'Invalid MAC address, must be 6 bytes of hex separated by colons'],
    ['uuid', isUuid, 'x', 'Invalid UUID'],
    ['uuid', isUuid, '3E158BE4-f5fe-4f4f-bcd3-c47864fdd165', undefined],
    ['network', isIpv4Network, '10.0.0.1/24', 'Not an IPv4 network address "10.0.0.1/24"'],
    ['network', isIpv4Network, '10.0.0.0/24', undefined],
    ['network', isIpv4Network, 'fd00::/64', 'Not an IPv4 network "fd00::/64"'],
    ['network', isIpv6Network, 'fd00::1/64', 'Not an IPv6 network address "fd00::1/64"'],
    ['network', isIpv4Network, 'x', 'invalid CIDR address: x'],
    ['address', isIpv4Cidr, '10.0.0.0/24', 'Not a usable IPv4 address "10.0.0.0/24"'],
    ['address', isIpv4Cidr, '10.0.0.1/24', undefined],
    ['range', isIpRange, '10.0.0.9-10.0.0.3', 'Start IP address must be before or equal to end IP address'],
    ['range', isIpRange, '10.0.0.3-fd00::1', 'Start and end IP addresses are not in same family'],
    ['routes', isDhcpRouteList, '10.0.0.0/24,10.0.1.1,10.2.0.0/16', 'missing gateway for route 10.2.0.0/16'],
    ['vlan', isVlanRange, '10-5', 'Invalid VLAN range boundary. start:10 is higher than end:5'],
    ['cpu', isCpuSet, 'abc', 'Invalid CPU limit syntax'],
    ['cpu', isCpuSet, '0', 'Invalid cpuset value: 0'],
    ['cpu', isCpuSet, '0-3,7', undefined],
    ['cpu', isCpuSet, '1-3,3', 'Cannot define CPU multiple times'],
    ['cpu', isCpuSet, '0-99999999999', undefined],
  ])('%s', (_name, check, value, error) => {
    expect(check(value)).toBe(error);
  });
});

describe('addresses', () => {
  test.each(['1.2.3.4', '::', '::1', 'fd00::1', '1::', '1:2:3:4:5:6:7:8', '::ffff:1.2.3.4', '64:ff9b::1.2.3.4'])('%s is one', (text) => {
    expect(parseIp(text)).toBeDefined();
  });

  test.each([
    '',
    '1.2.3',
    '1.2.3.256',
    '01.2.3.4',
    ':::',
    '1::2::3',
    '1:2:3:4:5:6:7',
    '1:2:3:4:5:6:7:8:9',
    'fe80::1%eth0',
    '12345::',
    '1.2.3.4::',
  ])('%j is none', (text) => {
    expect(parseIp(text)).toBeUndefined();
  });

  test('an IPv4 address in IPv6 form is IPv4', () => {
    expect(parseIp('::ffff:10.0.0.1')).toEqual({ family: 4, bytes: [10, 0, 0, 1] });
  });

  test('prefixes', () => {
    expect(parseCidr('10.0.0.1/33')).toBeUndefined();
    expect(parseCidr('10.0.0.1/')).toBeUndefined();
  });
});

describe('expiry', () => {
  const from = new Date('2024-01-31T10:00:00Z');
  test.each([
    ['3H', '2024-01-31T13:00:00.000Z'],
    ['1d 3H', '2024-02-01T13:00:00.000Z'],
    ['1m', '2024-03-02T10:00:00.000Z'],
    ['1y 1w', '2025-02-07T10:00:00.000Z'],
    ['90S', '2024-01-31T10:01:30.000Z'],
  ])('%s', (expression, expected) => {
    expect(expiryAfter(from, expression)?.toISOString()).toBe(expected);
  });

  test('empty is never, nonsense is refused', () => {
    expect(expiryAfter(from, ' ')).toBeUndefined();
    for (const bad of ['x', '1', '1h', '1d1H', '1d 1d', '1d  1H']) expect(expiryError(bad)).toBe('Invalid expiry expression');
  });
});

describe('schedules', () => {
  const aliases = ['@daily'];
  test.each(['@daily', '@DAILY, 0 6 * * *', '*/5 0-6/2 1,15 jan-mar MON', '? * * * *', '0 6 * * 5-7'])('%s', (schedule) => {
    expect(scheduleError(schedule, aliases)).toBeUndefined();
  });

  test.each([
    ['x', 'Schedule must be of the form: <minute> <hour> <day-of-month> <month> <day-of-week>'],
    ['61 * * * *', 'Error parsing schedule: end of range (61) above maximum (59): 61'],
    ['* * 0 * *', 'Error parsing schedule: beginning of range (0) below minimum (1): 0'],
    ['5-1 * * * *', 'Error parsing schedule: beginning of range (5) beyond end of range (1): 5-1'],
    ['*/0 * * * *', 'Error parsing schedule: step of range should be a positive number: */0'],
    ['a * * * *', 'Error parsing schedule: failed to parse int from a: strconv.Atoi: parsing "a": invalid syntax'],
  ])('%s is refused', (schedule, error) => {
    expect(scheduleError(schedule, aliases)).toBe(error);
  });
});

describe('id maps', () => {
  test('ranges and kinds', () => {
    expect(parseRawIdmap('both 1000 1000\nuid 50-60 500-510\n')).toEqual([
      { isUid: true, isGid: true, hostId: 1000, containerId: 1000, count: 1 },
      { isUid: true, isGid: false, hostId: 50, containerId: 500, count: 11 },
    ]);
  });

  test.each([
    ['x', 'Invalid ID map line: x'],
    ['foo 1 2', 'Invalid ID map type: foo 1 2'],
    ['both -1 0', 'strconv.ParseInt: parsing "": invalid syntax'],
    ['both 1-2-3 0', 'Invalid ID map range: 1-2-3'],
    ['both 1000-1001 0', 'The ID map ranges are of different sizes: both 1000-1001 0'],
    ['both 5-1 5-1', 'Invalid ID map range: 5-1'],
    ['both 4294967296 0', 'Invalid ID map range: 4294967296'],
  ])('%s is refused', (value, error) => {
    expect(rawIdmapError(value)).toBe(error);
  });
});

test('texts are quoted as Go quotes them', () => {
  expect(quote('a"b\\c\n\x01\x7fé\u200b\u{1f600}')).toBe('"a\\"b\\\\c\\n\\x01\\x7fé\\u200b😀"');
});

test('halves go to the even neighbour', () => {
  expect([0.125, 0.375, 2.5, -0.125, 1.005].map((value) => formatFixed(value, 2))).toEqual(['0.12', '0.38', '2.50', '-0.12', '1.00']);
  expect(formatFixed(2.5, 0)).toBe('2');
  expect(formatFixed(3.5, 0)).toBe('4');
});

test('times are RFC 3339, to the day', () => {
  for (const good of ['2024-02-29T00:00:00Z', '0001-01-01T00:00:00Z', '2024-01-01T23:59:59.123456789+02:00'])
    expect(isTimestamp(good)).toBe(true);
  for (const bad of ['', '2023-02-29T00:00:00Z', '2024-01-01', '2024-01-01 00:00:00Z', '2024-01-01T24:00:00Z', '2024-01-01T00:00:00']) {
    expect(isTimestamp(bad)).toBe(false);
  }
});
