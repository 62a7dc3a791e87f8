import { expect, test } from '@jest/globals';
import { BITS, BYTES, EXPIRY, quantityOf, textOf } from './quantities.js';

test.each([
  ['20', 'GiB', '20GiB'],
  [' 1,5 ', 'GiB', '1536MiB'],
  ['0.5', 'MiB', '512KiB'],
  ['512 mib', 'GiB', '512MiB'],
  ['2T', 'GiB', '2TiB'],
  ['10GB', 'GiB', '10GB'],
  ['50%', 'GiB', '50%'],
  ['', 'GiB', ''],
  ['2,048', 'MiB', '2,048'],
  ['many', 'GiB', 'many'],
])('%j with the unit %s is sent as %j', (amount, unit, text) => expect(textOf({ amount, unit }, BYTES)).toBe(text));

test.each(['20GiB', '10GB', '50%', '20B', '', 'false'])('%j comes back unchanged', (value) =>
  expect(textOf(quantityOf(value, BYTES), BYTES)).toBe(value),
);

test('a bare number of the API is shown in the unit that the server reads', () => {
  expect(quantityOf('20', BYTES)).toEqual({ amount: '20', unit: 'B' });
  expect(quantityOf('20', BITS)).toEqual({ amount: '20', unit: 'bit' });
});

test('minutes and months differ by their case, and an expiry of several parts stays as it is', () =>
  expect(['30M', '30m', '1d 3H'].map((amount) => textOf({ amount, unit: 'd' }, EXPIRY))).toEqual(['30M', '30m', '1d 3H']));
