import { expect, test } from '@jest/globals';
import { movedListener } from './offline-member.js';

test.each([
  ['10.0.0.1:8444', '[fd00::1]:8444'],
  ['10.0.0.1', '[fd00::1]:9100'],
  ['10.0.0.11:8444', '10.0.0.11:8444'],
  [':8444', ':8444'],
  ['', ''],
])('a member gets a new address, and its metrics listener "%s" becomes "%s"', (before, after) => {
  expect(movedListener(before, { oldAddress: '10.0.0.1:8443', address: '[fd00::1]:8443' })).toBe(after);
});
