import { expect, test } from '@jest/globals';
import { pathEscape, queryEscape } from './go-url.js';

test('segments of paths are escaped as Go does it', () => {
  expect(pathEscape("a b/c;d,e?f#g%h'i!(j)*")).toBe('a%20b%2Fc%3Bd%2Ce%3Ff%23g%25h%27i%21%28j%29%2A');
  expect(pathEscape('$&+=:@-_.~ü\u0000')).toBe('$&+=:@-_.~%C3%BC%00');
});

test('values of queries are escaped as Go does it', () => {
  expect(queryEscape("a b+c&d=e:f@g'h/")).toBe('a+b%2Bc%26d%3De%3Af%40g%27h%2F');
});

test('halves of surrogate pairs become the replacement character', () => {
  expect(pathEscape('a\ud800b\udc00')).toBe('a%EF%BF%BDb%EF%BF%BD');
  expect(pathEscape('\u{1f600}')).toBe('%F0%9F%98%80');
});
