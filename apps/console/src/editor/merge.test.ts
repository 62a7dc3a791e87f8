import { expect, test } from '@jest/globals';
import { isSame, merged } from './merge.js';

test('changes of both sides are kept, also removals', () => {
  const base = { config: { a: '1', b: '2', c: '3' } as object, profiles: ['default'] };
  const mine = { config: { a: '9', c: '3' }, profiles: ['default'] };
  const theirs = { config: { a: '1', b: '2', d: '4' }, profiles: ['default', 'web'] };
  expect(merged(base, mine, theirs)).toEqual({ config: { a: '9', d: '4' }, profiles: ['default', 'web'] });
});

test('where both changed a value, mine wins', () => {
  expect(merged({ a: '1' }, { a: '2' }, { a: '3' })).toEqual({ a: '2' });
});

test('keys that are named like properties of every object are ordinary keys', () => {
  expect(isSame({ constructor: 'x' }, {})).toBe(false);
  expect(merged<object>({}, { a: '1' }, { constructor: 'x' })).toEqual({ a: '1', constructor: 'x' });
});
