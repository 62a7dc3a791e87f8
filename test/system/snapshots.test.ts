import { existsSync, lstatSync, readdirSync, readFileSync } from 'node:fs';
import { request } from 'node:http';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { runSeed } from '../../tools/test/seed.mjs';
import { TestDaemon } from '../fixtures/daemon.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(600_000);

const ROUNDS = Number(process.env['INCUS_KILL_ROUNDS'] ?? '12');
const SEED = runSeed();
/** Long enough to reach every step, short enough to hit each often. */
const KILL_AFTER_MS_MAX = 900;

let daemon: TestDaemon;

beforeAll(async () => {
  daemon = await TestDaemon.start({ name: 'snapshots' });
  daemon.ok(['storage', 'create', 'default', 'dir']);
  daemon.ok(['profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=default']);
  const image = await busyboxImage(join(daemon.dir, 'fixture'));
  daemon.ok(['image', 'import', image.metadataPath, '--alias', 'bb']);
});
afterAll(() => daemon.dispose());

const pool = (...path: string[]): string => join(daemon.dir, 'storage-pools', 'default', ...path);

describe('by command line', () => {
  test('a running container is copied, changed and brought back', () => {
    daemon.ok(['launch', 'bb', 'c1']);
    daemon.ok([
      'exec',
      'c1',
      '--',
      'sh',
      '-c',
      'echo then > /root/file; ln -s file /root/link; chown 7:8 /root/file; chmod 4750 /root/file',
    ]);
    daemon.ok(['config', 'set', 'c1', 'user.a=then']);
    daemon.ok(['snapshot', 'create', 'c1']);
    daemon.ok(['exec', 'c1', '--', 'sh', '-c', 'echo now > /root/file; rm /root/link; touch /root/new']);
    daemon.ok(['config', 'set', 'c1', 'user.a=now']);
    expect(daemon.ok(['snapshot', 'list', 'c1', '--format', 'csv'])).toMatch(/^snap0,.*,NO\n$/);
    expect(daemon.ok(['info', 'c1'])).toMatch(/Snapshots:[^]*snap0/);
    expect(daemon.ok(['list', '--format', 'csv', '--columns', 'nsS'])).toBe('c1,RUNNING,1\n');

    daemon.ok(['snapshot', 'restore', 'c1', 'snap0']);
    expect(daemon.ok(['list', '--format', 'csv', '--columns', 'ns'])).toBe('c1,RUNNING\n');
    const look = 'cat /root/file; stat -c "%a %u:%g" /root/file; readlink /root/link; ls /root';
    expect(daemon.ok(['exec', 'c1', '--', 'sh', '-c', look])).toBe('then\n4750 7:8\nfile\nfile\nlink\n');
    expect(daemon.ok(['config', 'get', 'c1', 'user.a'])).toBe('then\n');
  });

  test('snapshots lie where operators look for them, closed to everybody', () => {
    const link = join(daemon.dir, 'containers-snapshots', 'c1');
    expect(lstatSync(link).isSymbolicLink()).toBe(true);
    expect(readFileSync(join(link, 'snap0', 'rootfs', 'root', 'file'), 'utf8')).toBe('then\n');
    expect(lstatSync(pool('containers-snapshots', 'c1')).mode & 0o777).toBe(0o700);
    expect(lstatSync(pool('containers-snapshots', 'c1', 'snap0')).mode & 0o777).toBe(0o100);
  });

  test('they are renamed, shown, copied to instances, deleted', () => {
    daemon.ok(['snapshot', 'rename', 'c1', 'snap0', 'first']);
    expect(daemon.ok(['snapshot', 'show', 'c1', 'first'])).toContain('user.a: then');
    daemon.ok(['copy', 'c1/first', 'c2']);
    daemon.ok(['copy', 'c1', 'c3']);
    daemon.ok(['start', 'c2', 'c3']);
    expect(daemon.ok(['exec', 'c2', '--', 'cat', '/root/file'])).toBe('then\n');
    expect(daemon.ok(['snapshot', 'list', 'c3', '--format', 'csv', '--columns', 'n'])).toBe('first\n');
    daemon.ok(['snapshot', 'delete', 'c1', 'first']);
    expect([existsSync(pool('containers-snapshots', 'c1')), existsSync(join(daemon.dir, 'containers-snapshots', 'c1'))]).toEqual([
      false,
      false,
    ]);
    daemon.ok(['delete', '--force', 'c1', 'c2', 'c3']);
    expect(readdirSync(pool('containers-snapshots'))).toEqual([]);
  });
});

interface Snapshot {
  readonly name: string;
  readonly config: Readonly<Record<string, string>>;
}
interface Full {
  readonly status: string;
  readonly config: Readonly<Record<string, string>>;
  readonly snapshots: readonly Snapshot[] | null;
}

/**
 * Every state of the instance has a number, which is in its configuration and in a file: whatever a crash interrupts, both must
 * agree afterwards, in the instance and in each snapshot.
 */
test(`killed ${ROUNDS} times while taking, renaming, restoring and deleting snapshots (seed ${SEED}), nothing is half made`, async () => {
  daemon.ok(['launch', 'bb', 'k']);
  const random = generator(SEED);
  const told = new Map<string, 'present' | 'absent'>();
  for (let round = 0; round < ROUNDS; round++) {
    const stop = new AbortController();
    const load = work(round, told, random, stop.signal);
    await pause(random() * KILL_AFTER_MS_MAX);
    await daemon.crash();
    stop.abort();
    await load;
    await daemon.launch();
    await check(round, told);
  }
  // Until the daemon has started what ran when it was killed.
  await until(() => daemon.ok(['list', '--format', 'csv', '--columns', 's']) === 'RUNNING\n', 20_000, 'the instance to run again');
  daemon.ok(['delete', '--force', 'k']);
  expect([readdirSync(pool('containers')), readdirSync(pool('containers-snapshots')), readdirSync(pool('.former'))]).toEqual([[], [], []]);
});

/** One change after the other, until the daemon goes away. */
async function work(round: number, told: Map<string, 'present' | 'absent'>, random: () => number, stop: AbortSignal): Promise<void> {
  for (let index = 0; !stop.aborted; index++) {
    const name = `s${round}-${index}`;
    const number = `${round}.${index}`;
    // Both at once, as far as anybody can tell: through the file API and the configuration, while nothing else happens.
    if (!(await setNumber(number))) return;
    if (!(await operation('POST', '/1.0/instances/k/snapshots', { name }))) return;
    told.set(name, 'present');
    const present = [...told].filter(([, state]) => state === 'present').map(([known]) => known);
    const chosen = present[Math.floor(random() * present.length)] ?? name;
    if (index % 2 === 0 && !(await operation('PUT', '/1.0/instances/k', { restore: chosen }))) return;
    if (index % 3 === 1) {
      told.delete(chosen);
      if (!(await operation('POST', `/1.0/instances/k/snapshots/${chosen}`, { name: `${chosen}r` }))) return;
      told.set(`${chosen}r`, 'present');
    } else if (present.length > 3) {
      told.delete(chosen);
      if (!(await operation('DELETE', `/1.0/instances/k/snapshots/${chosen}`))) return;
      told.set(chosen, 'absent');
    }
  }
}

/** Marks the state as being changed, so that a crash in between is not taken for damage. */
async function setNumber(number: string): Promise<boolean> {
  try {
    await call('PATCH', '/1.0/instances/k', { config: { 'user.number': 'changing' } });
    await call('POST', '/1.0/instances/k/files?path=/root/number', number);
    await call('PATCH', '/1.0/instances/k', { config: { 'user.number': number } });
    return true;
  } catch (error) {
    return cutOff(error);
  }
}

async function check(round: number, told: ReadonlyMap<string, 'present' | 'absent'>): Promise<void> {
  const { metadata: full } = await call<{ metadata: Full }>('GET', '/1.0/instances/k?recursion=1');
  const listed = (full.snapshots ?? []).map(({ name }) => name);
  const problems: string[] = [];
  for (const [name, state] of told) if ((state === 'present') !== listed.includes(name)) problems.push(`${name} should be ${state}`);
  const onDisk = existsSync(pool('containers-snapshots', 'k')) ? readdirSync(pool('containers-snapshots', 'k')) : [];
  for (const name of onDisk) if (!listed.includes(name)) problems.push(`files of ${name} are left`);
  for (const { name, config } of full.snapshots ?? []) {
    const number = numberIn(pool('containers-snapshots', 'k', name));
    if (number !== config['user.number']) problems.push(`${name} has ${number} and says ${config['user.number']}`);
  }
  const number = numberIn(pool('containers', 'k'));
  const said = full.config['user.number'];
  if (said !== 'changing' && said !== undefined && number !== said) problems.push(`the instance has ${number} and says ${said}`);
  if (full.status === 'Frozen') problems.push('the instance is frozen');
  if (existsSync(join(daemon.dir, 'containers-snapshots', 'k')) !== onDisk.length > 0) problems.push('link and files disagree');
  if (readdirSync(pool('.former')).length > 0) problems.push('former files are left');
  expect({ round, problems }).toEqual({ round, problems: [] });
}

function numberIn(volume: string): string | undefined {
  const path = join(volume, 'rootfs', 'root', 'number');
  return existsSync(path) ? readFileSync(path, 'utf8') : undefined;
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
    return cutOff(error);
  }
}

function cutOff(error: unknown): false {
  if (/ECONN|socket hang up|aborted|ENOENT|EPIPE|Unexpected end of JSON/.test(String(error))) return false;
  throw error;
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
    outgoing.end(typeof body === 'string' || body === undefined ? body : JSON.stringify(body));
  });
}

/** Numbers from a seed, so that a failing run can be repeated. */
function generator(seed: number): () => number {
  let state = seed;
  return () => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return state / 2 ** 32;
  };
}
