import { expect, test } from '@jest/globals';
import { requireSilentHost } from './silent-host.js';

test('a host counts as silent only after its deputy could have been heard', () => {
  expect(() => requireSilentHost('one', { isHostUp: false, silentMs: 2_000 })).toThrow('has just fallen silent');
  expect(() => requireSilentHost('one', { isHostUp: true, silentMs: 60_000 })).toThrow('only an administrator');
  expect(() => requireSilentHost('one', { isHostUp: false, silentMs: 60_000 })).not.toThrow();
});
