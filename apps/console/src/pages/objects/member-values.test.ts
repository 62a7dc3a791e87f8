import { expect, test } from '@jest/globals';
import { creationOf } from './member-values.js';

const KEYS = new Set(['source', 'size']);
const all = { source: '/dev/sdb', size: '', 'user.a': 'b' };

test('a single server gets all keys in its configuration', () => {
  expect(creationOf({ all }, [], KEYS)).toEqual({
    body: { config: { source: '/dev/sdb', 'user.a': 'b' } },
    words: ['source=/dev/sdb', 'user.a=b'],
  });
});

test("each member gets the member-specific keys, and a member's own value wins even if it is empty", () => {
  const each = { two: { source: '/dev/sdc' }, three: { source: '' } };
  expect(creationOf({ all, each }, ['one', 'two', 'three'], KEYS)).toEqual({
    body: { config: { 'user.a': 'b' }, x_member_config: { one: { source: '/dev/sdb' }, two: { source: '/dev/sdc' } } },
    words: ['user.a=b', '--member-config=one:source=/dev/sdb', '--member-config=two:source=/dev/sdc'],
  });
});
