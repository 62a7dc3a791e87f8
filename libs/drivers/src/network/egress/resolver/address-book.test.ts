import { expect, test } from '@jest/globals';
import { AddressBook } from './address-book.js';

test("an address counts as the name's until a minute after its TTL, also when a later answer lacks it", () => {
  let nowMs = 0;
  const book = new AddressBook(() => nowMs);
  book.add('a.test', [{ address: '192.0.2.1', ttl: 30 }]);
  nowMs = 80_000;
  expect(book.recent('a.test')).toBeUndefined();
  book.add('a.test', [{ address: '192.0.2.2', ttl: 30 }]);
  expect(book.validAddresses('a.test')).toEqual(['192.0.2.1', '192.0.2.2']);
  nowMs = 100_000;
  expect([book.validAddresses('a.test'), book.namesAt('192.0.2.1')]).toEqual([['192.0.2.2'], ['a.test']]);
});

test('a guest that looks up ever new names displaces its oldest', () => {
  const book = new AddressBook(() => 0);
  for (let count = 0; count < 10_000; count++) book.add(`n${count}.test`, [{ address: '192.0.2.1', ttl: 30 }]);
  expect(book.namesAt('192.0.2.1')).toHaveLength(2_048);
  expect(book.validAddresses('n9999.test')).toEqual(['192.0.2.1']);
});

test('of two names with one address, the one that the guest has asked for comes first', () => {
  const book = new AddressBook(() => 1);
  for (const name of ['a.test', 'b.test', 'c.test']) book.add(name, [{ address: '192.0.2.1', ttl: 30 }]);
  book.markAsked('b.test');
  expect(book.namesAt('192.0.2.1')[0]).toBe('b.test');
});
