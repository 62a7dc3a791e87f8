import { expect, test } from '@jest/globals';
import { redacted } from './redaction.js';

test.each([
  ['Get "https://bob:hunter2@images.example/a.tar": refused', 'Get "https://***@images.example/a.tar": refused'],
  ['https://bob:p@s/s@host/x failed', 'https://***@host/x failed'],
  ['https://bob:what?@host/x failed', 'https://*** failed'],
  ['https://host/x?X-Amz-Signature=abc&by=a@b failed', 'https://host/x?*** failed'],
  ['wss://[::1]:8443/1.0/operations/1/websocket?secret=abc closed', 'wss://[::1]:8443/1.0/operations/1/websocket?*** closed'],
  ['GET /export?secret=abc&project=p', 'GET /export?secret=***&project=p'],
  ['{"password":"abc"} with Bearer abcdefgh.ijk', '{"password":"***"} with Bearer ***'],
  ['Invalid token: it has expired at https://host/path', 'Invalid token: it has expired at https://host/path'],
])('%s is stored as %s', (text, stored) => {
  expect(redacted(text, [])).toBe(stored);
});

test('known secrets are removed, also when quoted, and short arguments stay', () => {
  expect(redacted('sh -c "say \\"hi\\"" with open sesame', ['-c', 'say "hi"', 'open', 'open sesame'])).toBe('sh -c "***" with ***');
});

test('an error that quotes very many arguments is cut, and shows none of them', () => {
  const args = Array.from({ length: 50_000 }, (_, at) => `argument-${at}`);
  expect(redacted(`Failed: ${args.join(' ')}`, args)).toMatch(/^Failed: [* ]+\[cut\]$/);
});
