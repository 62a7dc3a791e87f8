import { linkSync, mkdtempSync, rmSync } from 'node:fs';
import { request } from 'node:http';
import { createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { libc } from '@incus/drivers/host/libc.js';
import { EarlyAnswers } from './early-answers.js';
import { listenUnix } from './listeners.js';

let folder: string;
beforeEach(() => void (folder = mkdtempSync(join(tmpdir(), 'incus-early-'))));
afterEach(() => rmSync(folder, { recursive: true, force: true }));

/** A socket that listens, and on which nobody accepts: as systemd hands it over. */
async function listening(path: string): Promise<number> {
  const server: Server = createServer();
  await new Promise<void>((resolve) => void server.listen(`${path}.first`, resolve));
  const fd = libc().duplicate((server as unknown as { readonly _handle: { readonly fd: number } })._handle.fd);
  linkSync(`${path}.first`, path);
  await new Promise((resolve) => server.close(resolve));
  return fd;
}

const ask = (socketPath: string): Promise<string> =>
  new Promise((resolve, reject) => {
    const sent = request({ socketPath, path: '/1.0', agent: false }, (response) => {
      let text = '';
      response.on('data', (chunk: Buffer) => void (text += chunk.toString())).on('end', () => resolve(`${response.statusCode} ${text}`));
    });
    sent.on('error', reject).end();
  });

test('clients hear why a start takes long, and then reach the daemon on the same socket', async () => {
  const path = join(folder, 'unix.socket');
  const handed = await listening(path);
  const early = new EarlyAnswers(handed, () => 'Daemon is starting up: two is to be upgraded', 1);
  expect(await ask(path)).toMatch(/^503 .*Daemon is starting up: two is to be upgraded/);
  await early.close();
  const daemon = await listenUnix(
    path,
    undefined,
    { request: (_request, response) => response.end('here'), upgrade: () => undefined },
    { handed },
  );
  expect(await ask(path)).toBe('200 here');
  await daemon.close();
});
