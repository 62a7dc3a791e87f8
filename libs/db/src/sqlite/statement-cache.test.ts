import { expect, test } from '@jest/globals';
import { StatementCache } from './statement-cache.js';

test('a statement is prepared once, and goes when it was not used for the longest time', () => {
  const prepared: string[] = [];
  const cache = new StatementCache((sql) => {
    prepared.push(sql);
    return { source: sql } as never;
  });
  expect(cache.get('first')).toBe(cache.get('first'));
  for (let at = 0; at < 511; at++) cache.get(`other ${at}`);
  // Used again, so it is not the oldest when room is needed.
  cache.get('first');
  cache.get('one too many');
  cache.get('first');
  cache.get('other 0');
  expect(prepared.filter((sql) => sql === 'first')).toHaveLength(1);
  expect(prepared.filter((sql) => sql === 'other 0')).toHaveLength(2);
});
