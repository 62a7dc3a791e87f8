import { describe, expect, test } from '@jest/globals';

import { byteSizeError, formatByteSize, formatByteSizeIec, parseBitSize, parseByteSize } from './units.js';

describe('sizes', () => {
  test.each([
    ['', 0],
    ['42', 42],
    ['42B', 42],
    ['42 bytes', 42],
    ['1kB', 1000],
    ['1KiB', 1024],
    ['5MB', 5_000_000],
    ['5MiB', 5 * 1024 ** 2],
    ['2GB', 2e9],
    ['2GiB', 2 * 1024 ** 3],
    ['1TiB', 1024 ** 4],
    ['1PB', 1e15],
    ['1EiB', 1024 ** 6],
  ])('%s is %d bytes', (text, bytes) => {
    expect(parseByteSize(text)).toBe(bytes);
  });

  test.each([
    ['abc', 'Invalid value: abc'],
    ['-1', 'Invalid value: -1'],
    ['1K', 'Invalid value: 1K'],
    ['1 GB', 'Invalid value: 1 GB'],
    ['1.5GB', 'Invalid value: 1.5GB'],
    ['99999999999999999999', 'Invalid integer: 99999999999999999999'],
    ['16EiB', 'Overflow multiplying 16 with 1152921504606846976'],
  ])('%s is refused', (text, message) => {
    expect(byteSizeError(text)).toBe(message);
    expect(() => parseByteSize(text)).toThrow(expect.objectContaining({ kind: 'invalid', message }));
  });

  test('rates are in bits', () => {
    expect(parseBitSize('100Mbit')).toBe(100_000_000);
    expect(parseBitSize('1Kibit')).toBe(1024);
    expect(() => parseBitSize('1MB')).toThrow('Unsupported suffix: MB');
  });

  test.each([
    [0, '0B', '0B'],
    [999, '999B', '999B'],
    [1000, '1.00kB', '1000B'],
    [1024, '1.02kB', '1.00KiB'],
    [1_500_000, '1.50MB', '1.43MiB'],
    // Exactly halfway: the even neighbour, as Go rounds.
    [1125, '1.12kB', '1.10KiB'],
    [1375, '1.38kB', '1.34KiB'],
    [1152, '1.15kB', '1.12KiB'],
    [2 ** 40, '1.10TB', '1.00TiB'],
    [9e18, '9.00EB', '7.81EiB'],
  ])('%d is shown as %s or %s', (bytes, decimal, binary) => {
    expect(formatByteSize(bytes)).toBe(decimal);
    expect(formatByteSizeIec(bytes)).toBe(binary);
  });
});
