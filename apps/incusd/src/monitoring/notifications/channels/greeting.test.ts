import { expect, test } from '@jest/globals';
import { greetingName } from './greeting.js';

test.each([
  ['one', 'incus@example.org', 'one.example.org'],
  ['one.site.example', 'incus@example.org', 'one.site.example'],
  ['one', 'root@localhost', 'one'],
  ['localhost.localdomain', 'incus@example.org', 'incus.example.org'],
  ['(none)', 'incus@bücher.example', 'incus.xn--bcher-kva.example'],
])('the host %s with the sender %s greets as %s', (host, from, expected) => {
  expect(greetingName(host, from)).toBe(expected);
});
