/** Makes V8's code caches for the daemon's bundles. A cache holds the functions that ran, so the build runs the daemon once. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, existsSync, mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json, text } from 'node:stream/consumers';
import { setTimeout as pause } from 'node:timers/promises';

const PATIENCE_MS = 60_000;
const LAUNCHER = join(import.meta.dirname, '../../bin/incusd');
/** The bundles that have a code cache. */
export const LAUNCHED = ['incusd-main'];

/**
 * Runs the daemon on fake drivers in a temporary directory. A failure is only a warning, because the caches only save time.
 * @param {string} dist The directory of the bundles.
 * @param {string} node The caches fit only this Node.
 */
export async function makeCodeCaches(dist, node = process.execPath) {
  const caches = LAUNCHED.map((name) => `${name}.cache`);
  // The old caches belong to the old bundles. Without them, the next build also tries again.
  for (const cache of caches) rmSync(join(dist, cache), { force: true });
  const directory = mkdtempSync(join(tmpdir(), 'incusd-'));
  try {
    await runDaemon(node, dist, directory);
    for (const cache of caches) {
      if (existsSync(join(directory, cache))) {
        copyFileSync(join(directory, cache), join(dist, `${cache}.new`));
        renameSync(join(dist, `${cache}.new`), join(dist, cache));
      } else console.warn(`build: the daemon did not write ${cache}; it will start slower`);
    }
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** @param {string} node @param {string} dist @param {string} directory Gets the state, the log and the caches. */
async function runDaemon(node, dist, directory) {
  const log = join(directory, 'log');
  const state = join(directory, 'state');
  // V8 accepts a cache only under the same flags.
  const flags = /^exec "\$node" (.*?) "\$main"/m.exec(readFileSync(LAUNCHER, 'utf8'))?.[1]?.split(' ');
  if (flags === undefined) throw new Error('Could not find the flags for Node in bin/incusd');
  const daemon = spawn(node, [...flags, `${dist}/incusd.cjs`, '--fake', '--verbose', '--logfile', log], {
    env: { ...process.env, INCUS_DIR: state, INCUSD_CODE_CACHE: directory },
    stdio: 'ignore',
  });
  const ended = once(daemon, 'exit');
  try {
    const deadline = Date.now() + PATIENCE_MS;
    while (daemon.exitCode === null && Date.now() < deadline && !(existsSync(log) && readFileSync(log, 'utf8').includes('"ready"')))
      await pause(20);
    await sendCommonRequests(join(state, 'unix.socket')).catch((error) => console.warn(`build: the code caches are incomplete: ${error}`));
    daemon.kill('SIGTERM');
    await Promise.race([ended, pause(PATIENCE_MS, undefined, { ref: false })]);
  } finally {
    daemon.kill('SIGKILL');
  }
}

/**
 * Only what most daemons do: every start has to read all that is in the cache.
 * @param {string} socket
 */
async function sendCommonRequests(socket) {
  const root = { type: 'disk', path: '/', pool: 'pool' };
  await call(socket, 'GET', '/1.0');
  await call(socket, 'POST', '/1.0/storage-pools', { name: 'pool', driver: 'dir' });
  await call(socket, 'PUT', '/1.0/profiles/default', { devices: { root } });
  await call(socket, 'POST', '/1.0/instances', { name: 'one', source: { type: 'none' } });
  await call(socket, 'PUT', '/1.0/instances/one/state', { action: 'start' });
  await call(socket, 'GET', '/1.0/instances?recursion=2');
  await call(socket, 'GET', '/1.0/metrics');
  await call(socket, 'PUT', '/1.0/instances/one/state', { action: 'stop', force: true });
  await call(socket, 'DELETE', '/1.0/instances/one');
}

/**
 * Sends a request, and waits for its operation if it has one.
 * @param {string} socketPath @param {string} method @param {string} path @param {object} [body]
 * @returns {Promise<void>}
 */
async function call(socketPath, method, path, body) {
  const sent = request({ socketPath, method, path, agent: false, signal: AbortSignal.timeout(PATIENCE_MS) });
  sent.end(body === undefined ? undefined : JSON.stringify(body));
  const [response] = await once(sent, 'response');
  if (response.headers['content-type'].startsWith('text/')) return void (await text(response));
  const { error, operation } = /** @type {{ error?: string, operation?: string }} */ (await json(response));
  if (error) throw new Error(`${method} ${path}: ${error}`);
  if (operation) await call(socketPath, 'GET', `${operation}/wait`);
}
