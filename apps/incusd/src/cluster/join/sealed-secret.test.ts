import { expect, test } from '@jest/globals';
import { openSecret, sealSecret } from './sealed-secret.js';

test('a sealed secret is opened with the same key only', () => {
  const sealed = sealSecret('a key', 'a secret');
  expect(Buffer.from(sealed, 'base64').includes('a secret')).toBe(false);
  expect(openSecret('a key', sealed)).toBe('a secret');
  expect(openSecret('another key', sealed)).toBeUndefined();
});

test('malformed input does not decrypt', () => {
  expect(openSecret('a key', '')).toBeUndefined();
  expect(openSecret('a key', `A${sealSecret('a key', 'a secret').slice(1)}`.replace(/.{4}$/, 'AAAA'))).toBeUndefined();
});
