import { once } from 'node:events';
import { closeSync, existsSync } from 'node:fs';
import { type AddressInfo, createServer, type Server } from 'node:net';
import { afterEach, expect, test } from '@jest/globals';
import { HandedListeners } from './handed-listeners.js';
import { libc } from '../libc.js';

let server: Server;
afterEach(() => void server.close());

async function handed(name: string): Promise<{ listeners: HandedListeners; port: number; fd: number; forgotten: string[] }> {
  server = createServer();
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const fd = libc().duplicate((server as unknown as { _handle: { fd: number } })._handle.fd);
  const forgotten: string[] = [];
  const listeners = new HandedListeners([{ fd, name }], { store: () => undefined, forget: (one) => void forgotten.push(one) });
  return { listeners, port: (server.address() as AddressInfo).port, fd, forgotten };
}

test("a socket unit's listener is taken only for its own address, and stays open", async () => {
  const { listeners, port, fd, forgotten } = await handed('https');
  for (const host of ['', '127.0.0.2', '::1']) expect(await listeners.take(host, port)).toBeUndefined();
  expect(await listeners.take('127.0.0.1', port + 1)).toBeUndefined();
  listeners.release();
  const taken = (await listeners.take('127.0.0.1', port)) ?? -1;
  expect(libc().socketName(taken)).toEqual(libc().socketName(fd));
  expect(forgotten).toEqual([]);
  for (const one of [taken, fd]) closeSync(one);
});

test('a stored listener is taken back from systemd at once, and closed after the start', async () => {
  const { listeners, port, fd, forgotten } = await handed('stored-listener');
  expect(forgotten).toEqual(['stored-listener']);
  listeners.release();
  expect(existsSync(`/proc/self/fd/${fd}`)).toBe(false);
  expect(await listeners.take('127.0.0.1', port)).toBeUndefined();
});
