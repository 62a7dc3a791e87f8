import { expect, test } from '@jest/globals';
import { parseFileMode } from './file-mode.js';

test.each([
  ['644', 0o644],
  ['0644', 0o644],
  ['0o755', 0o755],
  ['1777', 0o1777],
  ['4755', 0o4755],
  ['02770', 0o2770],
  ['100644', 0o644],
  ['0x1ff', 0o777],
  ['0', 0],
  ['', undefined],
  ['abc', undefined],
  ['0888', undefined],
  ['493', undefined],
  ['-1', undefined],
  [' 644', undefined],
])('mode "%s"', (text, expected) => {
  expect(parseFileMode(text)).toBe(expected);
});
