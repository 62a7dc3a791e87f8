import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { request } from 'node:http';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { runSeed } from '../../tools/test/seed.mjs';
import { TestDaemon } from '../fixtures/daemon.js';
import { networkedBusyboxImage } from '../fixtures/images/images.js';

jest.setTimeout(1_200_000);

const ROUNDS = Number(process.env['INCUS_KILL_ROUNDS'] ?? '50');
const SEED = runSeed();
/** Long enough to reach every phase of a launch and a delete, short enough to hit each often. */
const KILL_AFTER_MS_MAX = 450;

let daemon: TestDaemon;

beforeAll(async () => {
  daemon = await TestDaemon.start({ name: 'kill9' });
  daemon.ok(['storage', 'create', 'default', 'dir']);
  daemon.ok(['network', 'create', 'k9br0', 'ipv4.address=10.118.1.1/24', 'ipv6.address=none']);
  daemon.ok(['profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=default']);
  daemon.ok(['profile', 'device', 'add', 'default', 'eth0', 'nic', 'network=k9br0', 'name=eth0']);
  const image = await networkedBusyboxImage(join(daemon.dir, 'fixture'));
  daemon.ok(['image', 'import', image.metadataPath, '--alias', 'bb']);
});

afterAll(() => daemon.dispose());

test(`killed ${ROUNDS} times at random moments of launch and delete (seed ${SEED}), it always comes back clean`, async () => {
  const random = generator(SEED);
  /** What clients were told: present (create succeeded), absent (delete succeeded), or nothing (cut off). */
  const told = new Map<string, 'present' | 'absent'>();
  for (let round = 0; round < ROUNDS; round++) {
    const stop = new AbortController();
    const load = Promise.all([launchAndDelete(`r${round}a`, told, stop.signal), launchAndDelete(`r${round}b`, told, stop.signal)]);
    await pause(random() * KILL_AFTER_MS_MAX);
    await daemon.crash();
    stop.abort();
    await load;
    await daemon.launch();
    check(round, told, await names());
    if (round % 10 === 9) for (const name of await names()) daemon.ok(['delete', '--force', name]);
    if (round % 10 === 9) told.clear();
  }
  for (const name of await names()) daemon.ok(['delete', '--force', name]);
  expect(leftovers([])).toEqual([]);
});

/** One instance after the other, until the daemon goes away. */
async function launchAndDelete(prefix: string, told: Map<string, 'present' | 'absent'>, stop: AbortSignal): Promise<void> {
  for (let index = 0; !stop.aborted; index++) {
    const name = `${prefix}${index}`;
    const body = { name, source: { type: 'image', alias: 'bb' }, start: true };
    if (!(await operation('POST', '/1.0/instances', body))) return;
    told.set(name, 'present');
    if (index % 3 === 2) continue;
    told.delete(name);
    if (!(await operation('PUT', `/1.0/instances/${name}/state`, { action: 'stop', force: true, timeout: -1 }))) {
      told.set(name, 'present');
      return;
    }
    if (!(await operation('DELETE', `/1.0/instances/${name}`))) return;
    told.set(name, 'absent');
  }
}

/** @returns false when the daemon went away before it answered. */
async function operation(method: string, path: string, body?: unknown): Promise<boolean> {
  try {
    const started = await call<{ error: string; operation: string }>(method, path, body);
    if (started.operation === '') throw new Error(started.error);
    const done = await call<{ error: string }>('GET', `${started.operation}/wait`);
    if (done.error !== '') throw new Error(`${method} ${path}: ${done.error}`);
    return true;
  } catch (error) {
    if (/ECONN|socket hang up|aborted|ENOENT|EPIPE|Unexpected end of JSON/.test(String(error))) return false;
    throw error;
  }
}

function call<T>(method: string, path: string, body?: unknown): Promise<T> {
  return new Promise((resolve, reject) => {
    const outgoing = request({ socketPath: join(daemon.dir, 'unix.socket'), method, path, agent: false }, (response) => {
      const chunks: Buffer[] = [];
      response.on('data', (chunk: Buffer) => chunks.push(chunk));
      response.once('error', reject);
      response.once('close', () => {
        try {
          resolve(JSON.parse(Buffer.concat(chunks).toString()) as T);
        } catch (error) {
          reject(error as Error);
        }
      });
    });
    outgoing.once('error', reject);
    outgoing.end(body === undefined ? undefined : JSON.stringify(body));
  });
}

const names = async (): Promise<string[]> =>
  (await call<{ metadata: string[] }>('GET', '/1.0/instances')).metadata.map((url) => url.split('/').at(-1) ?? '');

function check(round: number, told: ReadonlyMap<string, 'present' | 'absent'>, listed: readonly string[]): void {
  const lost = [...told].filter(([name, state]) => state === 'present' && !listed.includes(name)).map(([name]) => name);
  const risen = [...told].filter(([name, state]) => state === 'absent' && listed.includes(name)).map(([name]) => name);
  expect({ round, lost, risen, leftovers: leftovers(listed) }).toEqual({ round, lost: [], risen: [], leftovers: [] });
}

/** Whatever is on the host for an instance that is not listed, or missing for one that is. */
function leftovers(listed: readonly string[]): string[] {
  const folder = (...path: string[]): string[] => (existsSync(join(daemon.dir, ...path)) ? readdirSync(join(daemon.dir, ...path)) : []);
  const found: string[] = [];
  const volumes = folder('storage-pools', 'default', 'containers');
  for (const name of volumes) if (!listed.includes(name)) found.push(`volume ${name}`);
  for (const name of listed) if (!volumes.includes(name)) found.push(`no volume for ${name}`);
  for (const name of listed)
    if (!existsSync(join(daemon.dir, 'containers', name, 'metadata.yaml'))) found.push(`half a volume for ${name}`);
  for (const name of folder('containers')) if (!listed.includes(name)) found.push(`link ${name}`);
  for (const name of folder('run')) if (/^r\d+[ab]\d+$/.test(name) && !listed.includes(name)) found.push(`run folder ${name}`);
  for (const process of monitors()) if (!listed.includes(process)) found.push(`monitor of ${process}`);
  const mounts = readFileSync('/proc/self/mountinfo', 'utf8')
    .split('\n')
    .filter((line) => line.includes(`${daemon.dir}/storage-pools/default/containers/`));
  for (const line of mounts) found.push(`mount ${line.split(' ')[4] ?? ''}`);
  return found;
}

/** Names of containers of this daemon with a running LXC monitor. */
function monitors(): string[] {
  return readdirSync('/proc').flatMap((pid) => {
    if (!/^\d+$/.test(pid)) return [];
    try {
      const match = /\[lxc monitor\] (\S+) (\S+)/.exec(readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' '));
      return match?.[1]?.startsWith(daemon.dir) === true ? [match[2] ?? ''] : [];
    } catch {
      return [];
    }
  });
}

/** mulberry32: small, seeded, good enough to choose moments. */
function generator(seed: number): () => number {
  let state = seed >>> 0;
  return () => {
    state = (state + 0x6d2b79f5) >>> 0;
    let value = Math.imul(state ^ (state >>> 15), 1 | state);
    value = (value + Math.imul(value ^ (value >>> 7), 61 | value)) ^ value;
    return ((value ^ (value >>> 14)) >>> 0) / 4_294_967_296;
  };
}
