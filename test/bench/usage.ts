/** Prints what the usage history costs at rest and with 1,000 running instances, and how long summaries of 10,000 take. */
import { readFileSync, rmSync } from 'node:fs';
import { get, type IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { atOnce } from '@incus/base/at-once.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { Api } from '../harness/daemons/api-call.js';
import { processorAtRest } from './rest.mjs';
import { conditions } from './results.js';

const RUNNING = 1_000;
const LISTED = 10_000;
const ROWS_AT_ONCE = 500;
const COLUMNS = 'node_id, architecture, type, creation_date, description, project_id';

console.log(conditions());
const idle = await TestDaemon.start({ name: 'bench-idle' });
const busy = await TestDaemon.start({ flags: ['--fake'], name: 'bench-usage' });
const api = new Api(join(busy.dir, 'unix.socket'));
try {
  await call('POST', '/1.0/storage-pools', { name: 'fake', driver: 'dir' });
  await call('PUT', '/1.0/profiles/default', { devices: { root: { type: 'disk', path: '/', pool: 'fake' } } });
  const names = Array.from({ length: RUNNING }, (_, at) => `c${at}`);
  const config = { 'image.os': 'Debian', 'image.release': 'bookworm', 'image.description': 'Debian bookworm amd64 (default)' };
  await atOnce(names, 10, (name) => call('POST', '/1.0/instances', { name, source: { type: 'none' }, config, start: true }));
  const shares = await processorAtRest([idle.pid, busy.pid], { settleMs: 25_000, measureMs: 120_000 });
  for (const [at, { pid }] of [idle, busy].entries()) {
    const resident = Number(/^VmRSS:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1024;
    console.log(`${at * RUNNING} running instances: ${shares[at]?.toFixed(3)} % of a core, ${resident.toFixed(1)} MiB resident`);
  }
  await timed('glances of 50', `/1.0/x-instance-glances?name=${names.slice(0, 50).join('&name=')}`);
  await timed('a history', '/1.0/x-usage/instances/c0');
  for (let from = RUNNING; from < LISTED; from += ROWS_AT_ONCE) await copyRows(from);
  await timed(`summaries of ${LISTED}`, '/1.0/x-instances');
  await timed('a summary by name', '/1.0/x-instances?name=c5');
} finally {
  api.close();
  for (const daemon of [idle, busy]) {
    await daemon.stop();
    rmSync(daemon.dir, { recursive: true, force: true });
  }
}

async function call(method: string, path: string, body: unknown): Promise<void> {
  const { status, error, operation } = await api.call(method, path, { body });
  if (status >= 300) throw new Error(`${method} ${path}: ${error}`);
  if (operation !== '') await api.get(`/1.0/operations/${operation}/wait`);
}

/** Stopped instances like the first one. Through the API they would take minutes. */
async function copyRows(from: number): Promise<void> {
  const numbers = `WITH RECURSIVE numbers (n) AS (SELECT ${from} UNION ALL SELECT n + 1 FROM numbers WHERE n < ${from + ROWS_AT_ONCE - 1})`;
  const query = `${numbers} INSERT INTO instances (name, ${COLUMNS}) SELECT 'c' || n, ${COLUMNS} FROM numbers, instances WHERE name = 'c0';
    ${numbers} INSERT INTO instances_config (instance_id, key, value) SELECT copy.id, key, value FROM instances AS copy, instances_config
      WHERE copy.name IN (SELECT 'c' || n FROM numbers) AND instance_id = (SELECT id FROM instances WHERE name = 'c0')`;
  await call('POST', '/internal/sql', { database: 'global', query });
}

/** Each request follows a change of the database, so that nothing is remembered. */
async function timed(what: string, path: string): Promise<void> {
  const times: number[] = [];
  let bytes = 0;
  for (let round = 0; round < 7; round++) {
    await call('PATCH', '/1.0/projects/default', { description: `${what} ${round}` });
    const request = { socketPath: api.socket, path, headers: { 'accept-encoding': 'gzip' }, agent: false };
    const beganMs = performance.now();
    const response = await new Promise<IncomingMessage>((resolve, reject) => get(request, resolve).on('error', reject));
    bytes = (await buffer(response)).length;
    times.push(performance.now() - beganMs);
    if (response.statusCode !== 200) throw new Error(`GET ${path}: ${response.statusCode}`);
  }
  console.log(`${what}: first ${times[0]?.toFixed(0)} ms, median ${times.toSorted((a, b) => a - b)[3]?.toFixed(0)} ms, ${bytes} bytes`);
}
