import { Socket } from 'node:net';
import { expect, test } from '@jest/globals';
import { peek } from './peek.js';

test('it parses all chunks that have arrived, and puts them back', async () => {
  const socket = new Socket();
  for (const chunk of ['a', 'b', 'c', 'd', 'e', '\n']) socket.push(chunk);
  const line = (bytes: Buffer): string | undefined => (bytes.includes('\n') ? String(bytes) : undefined);
  expect(await peek(socket, line, AbortSignal.timeout(2_000))).toBe('abcde\n');
  expect(String(socket.read(6))).toBe('abcde\n');
});
