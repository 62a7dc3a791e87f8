import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { UnixTransport } from './unix-transport.js';

test.each([
  ['POST', 'may have succeeded'],
  ['GET', "doesn't appear to be started"],
])('a %s whose daemon dies on a kept connection says "%s"', async (method, message) => {
  const directory = mkdtempSync(join(tmpdir(), 'incus-ts-transport-'));
  const path = join(directory, 'unix.socket');
  const server = createServer((request, response) => {
    if (request.url === '/first') return void response.end();
    server.close();
    request.socket.destroy();
  });
  const transport = new UnixTransport(path);
  try {
    await once(server.listen(path), 'listening');
    await once((await transport.request({ method: 'GET', path: '/first', headers: {} })).resume(), 'close');
    await expect(transport.request({ method, path: '/second', headers: {} })).rejects.toThrow(message);
  } finally {
    transport.close();
    server.close();
    rmSync(directory, { recursive: true });
  }
});
