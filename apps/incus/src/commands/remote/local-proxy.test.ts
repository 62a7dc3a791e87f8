import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { IncusClient } from '@incus/client/incus-client.js';
import { UnixTransport } from '@incus/client/unix-transport.js';
import { WebSocket, WebSocketServer } from 'ws';
import { tokenGuard } from '../webui.js';
import { LocalProxy } from './local-proxy.js';

let folder: string;
let server: Server;
let client: IncusClient;

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'incus-ts-proxy-'));
  server = createServer((request, response) => {
    if (request.url === '/endless') response.write('part');
    else response.end(`${request.method!} ${request.url!}`);
  });
  const sockets = new WebSocketServer({ server });
  sockets.on('connection', (socket, { headers }) => socket.send(`${headers.origin} ${String(headers['x-forwarded-host'])}`));
  server.listen(join(folder, 'unix.socket'));
  await once(server, 'listening');
  client = new IncusClient(new UnixTransport(join(folder, 'unix.socket')));
});

afterAll(() => {
  client.close();
  server.close();
  rmSync(folder, { recursive: true });
});

test('the web interface is for who has the token, or the cookie that was given for it', async () => {
  const proxy = new LocalProxy(client, tokenGuard('secret', 'launch'));
  await proxy.listen({ host: '127.0.0.1', port: 0 });
  const get = (path: string, cookie = ''): Promise<Response> => fetch(`http://127.0.0.1:${proxy.port}${path}`, { headers: { cookie } });
  expect((await get('/1.0')).status).toBe(401);
  expect((await get('/ui?auth_token=guessed')).status).toBe(401);
  expect((await get('/1.0', `auth_token_${proxy.port}=guessed`)).status).toBe(401);
  const first = await get('/ui?auth_token=secret');
  expect(await first.text()).toBe('GET /ui?auth_token=secret');
  const cookie = first.headers.get('set-cookie')!.split(';')[0]!;
  expect(await (await get('/1.0', `other=1; ${cookie}`)).text()).toBe('GET /1.0');
  proxy.close();
});

test("the token on the browser's command line works once", async () => {
  const proxy = new LocalProxy(client, tokenGuard('secret', 'launch'));
  await proxy.listen({ host: '127.0.0.1', port: 0 });
  const get = (): Promise<Response> => fetch(`http://127.0.0.1:${proxy.port}/ui?auth_token=launch`);
  expect((await get()).headers.get('set-cookie')).toContain(`auth_token_${proxy.port}=secret;`);
  expect((await get()).status).toBe(401);
  proxy.close();
});

test("a page's websocket reaches the server with the host that the browser asked for", async () => {
  const proxy = new LocalProxy(client);
  await proxy.listen({ host: '127.0.0.1', port: 0 });
  const host = `127.0.0.1:${proxy.port}`;
  const socket = new WebSocket(`ws://${host}/1.0/events`, { origin: `http://${host}`, headers: { 'x-forwarded-host': 'other' } });
  expect(String((await once(socket, 'message'))[0])).toBe(`http://${host} ${host}`);
  socket.close();
  await once(socket, 'close');
  proxy.close();
});

test('a download that breaks off at the server fails in the browser', async () => {
  const proxy = new LocalProxy(client);
  await proxy.listen({ host: '127.0.0.1', port: 0 });
  const asked = once(server, 'request') as Promise<[IncomingMessage, ServerResponse]>;
  const reply = await fetch(`http://127.0.0.1:${proxy.port}/endless`);
  (await asked)[1].destroy();
  await expect(reply.text()).rejects.toThrow('terminated');
  proxy.close();
});
