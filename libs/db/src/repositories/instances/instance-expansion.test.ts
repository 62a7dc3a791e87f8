import { expect, test } from '@jest/globals';
import { expand } from './instance-expansion.js';

test('later profiles and the instance replace single keys, but whole devices', () => {
  const root = { type: 'disk', path: '/', pool: 'default' };
  const first = { config: { a: '1', b: '1' }, devices: { root: { ...root, size: '1GB' } } };
  const second = { config: { b: '2' }, devices: { eth0: { type: 'none' } } };
  expect(expand({ config: { c: '3' }, devices: { root } }, [first, second])).toEqual({
    config: { a: '1', b: '2', c: '3' },
    devices: { root, eth0: { type: 'none' } },
  });
});
