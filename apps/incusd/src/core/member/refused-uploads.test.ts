import { once } from 'node:events';
import { createServer } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { expect, test } from '@jest/globals';
import { lingerAfterRefusal } from './refused-uploads.js';

test('a refused client can finish its upload, and then the server closes the connection', async () => {
  const server = createServer((request, response) => {
    lingerAfterRefusal(request, response, 400);
    response.writeHead(400).end('refused');
  }).listen(0, '127.0.0.1');
  server.keepAliveTimeout = 0;
  await once(server, 'listening');
  const client = connect({ port: (server.address() as AddressInfo).port, host: '127.0.0.1', allowHalfOpen: true });
  const body = Buffer.alloc(32 * 1024 ** 2);
  try {
    client.write(`POST / HTTP/1.1\r\nHost: incus\r\nConnection: close\r\nContent-Length: ${body.length}\r\n\r\n`);
    const ended = once(client, 'end');
    expect(String(await once(client, 'data'))).toContain('refused');
    const failure = await new Promise((written) => client.once('error', written).write(body, written));
    expect(failure ?? undefined).toBeUndefined();
    await ended;
  } finally {
    client.destroy();
    server.close();
  }
});
