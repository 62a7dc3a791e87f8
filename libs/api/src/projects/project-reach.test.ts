import { expect, test } from '@jest/globals';
import { grantsOf, REACH_KEY, reachError } from './project-reach.js';

test('a grant is an address or a subnet, with or without a port', () => {
  const value = '10.0.0.5, 10.1.0.0/16:443,fd00::/64,[fd00::5]:53';
  expect(reachError(value)).toBeUndefined();
  expect(grantsOf({ [REACH_KEY]: value })).toEqual([
    { addresses: '10.0.0.5', port: undefined },
    { addresses: '10.1.0.0/16', port: 443 },
    { addresses: 'fd00::/64', port: undefined },
    { addresses: 'fd00::5', port: 53 },
  ]);
});

test.each(['nas.lan', 'all,10.0.0.5', '10.0.0.5:0', '10.0.0.5:65536', '10.0.0.5:', '10.0.0.0/33', '::ffff:10.0.0.5', '10.0.0.5 accept'])(
  '%j is refused',
  (value) => expect(reachError(value)).toMatch(/^Invalid entry/),
);
