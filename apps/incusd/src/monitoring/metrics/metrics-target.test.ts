import { expect, test } from '@jest/globals';
import { metricsTarget } from './metrics-target.js';

test.each([
  ['10.0.0.1:8443', undefined, '10.0.0.1:8443'],
  ['10.0.0.1:8443', '192.0.2.1:8444', '192.0.2.1:8444'],
  ['10.0.0.1:8443', ':8444', '10.0.0.1:8444'],
  ['[fd00::1]:8443', '[::]:9100', '[fd00::1]:9100'],
  ['10.0.0.1:8443', '127.0.0.1:8444', '10.0.0.1:8443'],
])('the member %s with the listener %s is scraped at %s', (member, listener, target) => {
  expect(metricsTarget(member, listener)).toBe(target);
});
