import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { type DaemonPlace, startDaemon, startPersistently, stopDaemon, until } from './daemon-place.js';

let folder = '';
beforeEach(() => void (folder = mkdtempSync(join(tmpdir(), 'incus-place-'))));
afterEach(() => rmSync(folder, { recursive: true }));

/** Never answers, and ends when its directory is gone. */
function silentDaemon(): DaemonPlace {
  writeFileSync(join(folder, 'daemon'), `: >${folder}/runs; while [ -d ${folder} ]; do sleep 0.1; done`);
  return { socket: join(folder, 'socket'), units: [], snap: '', argv: ['sh', join(folder, 'daemon')], env: { PATH: '/usr/bin:/bin' } };
}

test('an interrupt ends the wait for a daemon', async () => {
  const cancel = new AbortController();
  const started = startDaemon(silentDaemon(), join(folder, 'out'), { interrupted: cancel.signal, advice: 'Open the port' });
  await until(() => existsSync(join(folder, 'runs')), 60_000, 'The daemon did not start');
  cancel.abort(new Error('interrupted'));
  await expect(started).rejects.toThrow(/^interrupted$/);
});

test('a daemon that does not become ready is reported with what to check', async () => {
  const started = startDaemon(silentDaemon(), join(folder, 'out'), { advice: 'Open the port', timeoutMs: 1 });
  await expect(started).rejects.toThrow(/did not become ready: .*Open the port/);
  await until(() => existsSync(join(folder, 'runs')), 60_000, 'The daemon did not start');
});

test('a daemon that exits during its start gets three attempts', async () => {
  const told: string[] = [];
  const place = { ...silentDaemon(), argv: ['sh', '-c', 'echo no leader; exit 1'] };
  await expect(startPersistently(place, join(folder, 'out'), (line) => told.push(line), undefined)).rejects.toThrow('no leader');
  expect(told).toEqual(Array.from({ length: 2 }, () => expect.stringMatching(/Starting it again.*no leader/)));
});

test('a daemon that closes the connection of its shutdown before it ends counts as stopped', async () => {
  const place = silentDaemon();
  const daemon = spawn('sh', ['-c', 'read line; sleep 0.3']);
  const server = createServer((request, response) => {
    if (request.method === 'GET') {
      response.end(JSON.stringify({ type: 'sync', status_code: 200, metadata: { environment: { server_pid: daemon.pid } } }));
      return;
    }
    request.socket.destroy();
    daemon.stdin.end();
  });
  await once(server.listen(place.socket), 'listening');
  try {
    await expect(stopDaemon(place)).resolves.toBeUndefined();
  } finally {
    daemon.kill();
    server.close();
  }
});
