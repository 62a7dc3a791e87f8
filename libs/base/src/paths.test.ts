import { expect, test } from '@jest/globals';
import { isWithin } from './paths.js';

test.each([
  ['/var/lib', '/var/lib', true],
  ['/var/lib', '/var/lib/', true],
  ['/var/lib/incus', '/var/lib', true],
  ['/var', '/', true],
  ['/var/library', '/var/lib', false],
  ['/var', '/var/lib', false],
])('%s is within %s: %s', (path, directory, expected) => {
  expect(isWithin(path, directory)).toBe(expected);
});
