import { expect, test } from '@jest/globals';
import { checkedAddressSet } from './address-set-checks.js';

const kept = (...addresses: string[]): readonly string[] => checkedAddressSet({ description: '', config: {}, addresses }).addresses;

test('addresses, subnets and ranges are stored in canonical form', () => {
  expect(kept('10.1.1.7/24', '10.2.0.1', '2001:DB8:0::1', '10.3.0.1-10.3.0.9')).toEqual([
    '10.1.1.0/24',
    '10.2.0.1',
    '2001:db8::1',
    '10.3.0.1-10.3.0.9',
  ]);
});

test.each([
  [['10.0.0.1', 'x'], 'Unsupported address format "x" at index 1'],
  [['10.0.0.9-10.0.0.1'], 'Unsupported address format'],
  [['10.0.0.1', '10.0.0.1'], 'Duplicate address "10.0.0.1" found at index 1'],
  [['10.0.0.0/24', '10.0.0.200-10.0.1.5'], 'overlaps with "10.0.0.0/24"'],
])('%j is refused', (addresses, complaint) => {
  expect(() => kept(...addresses)).toThrow(complaint);
});
