import { expect, test } from '@jest/globals';
import { moveProofToHeader } from './login-proof.js';

test.each([
  ['/1.0/events?x-login=p', '/1.0/events', 'p'],
  ['/1.0/events?a=%20+&x-login=p&b&x-login=q', '/1.0/events?a=%20+&b', 'p'],
  ['/1.0/instances/x-login=p', '/1.0/instances/x-login=p', undefined],
  ['/1.0/instances/c/files?path=/x-login=p&ax-login=p', '/1.0/instances/c/files?path=/x-login=p&ax-login=p', undefined],
])('%s becomes %s', (url, rest, proof) => {
  const request = { url, headers: {} };
  moveProofToHeader(request);
  expect(request).toEqual({ url: rest, headers: { 'x-incus-login': proof } });
});
