import { expect, test } from '@jest/globals';
import { isMacPattern, macOfPattern } from './mac-pattern.js';

test('wildcards take the digits in their order, and never make a multicast address', () => {
  expect(macOfPattern('123456789abc')).toBe('10:66:6a:12:34:56');
  expect(macOfPattern('ff3456789abc', 'XX:AB:x0:00:00:0x')).toBe('fe:ab:30:00:00:04');
});

test('patterns that make no usable address are refused', () => {
  expect(isMacPattern('02:00:xx:XX:xx:xx')).toBeUndefined();
  expect(isMacPattern('02:00:xx')).toContain('6 bytes');
  expect(isMacPattern('01:00:xx:xx:xx:xx')).toContain('multicast');
});
