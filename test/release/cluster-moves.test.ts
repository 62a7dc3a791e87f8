import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type IncomingMessage, request as httpRequest } from 'node:http';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { gunzipSync } from 'node:zlib';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { freeClusterPort } from '../fixtures/free-port.js';
import { until } from '../fixtures/until.js';
import { enableCluster } from '../fixtures/log-engine.js';
import { type Answer, Api } from '../harness/daemons/api-call.js';

/**
 * Claim: an instance is whole on exactly one member, and its row says on which, whenever a daemon is killed while the instance
 * moves. Method: three members on fake drivers; moves to and fro, either end of which is killed as soon as a step shows on disk.
 */

/** What can be seen of a move from outside, in its order. `from` and `to` are the folders of both daemons. */
const STEPS: readonly { readonly what: string; readonly shows: (from: string, to: string) => boolean }[] = [
  { what: 'the target begins to write', shows: (_from, to) => existsSync(join(to, 'storage-pools/pool/containers/c1')) },
  { what: 'the target has everything', shows: (_from, to) => existsSync(join(to, 'containers/c1')) },
  { what: 'the source gives it up', shows: (from) => !existsSync(join(from, 'containers/c1')) },
];
const FILES = 300;

let members: TestDaemon[] = [];

const member = (index: number): TestDaemon => {
  const found = members[index];
  if (found === undefined) throw new Error(`there is no member ${index}`);
  return found;
};

beforeAll(async () => {
  members = [];
  for (const name of ['one', 'two', 'three']) members.push(await TestDaemon.start({ flags: ['--fake'], name: `moves-${name}` }));
  member(0).ok(['config', 'set', 'core.https_address', `127.0.0.1:${await freeClusterPort()}`]);
  await enableCluster(member(0), 'm1');
  for (const index of [1, 2]) {
    const told = member(0).ok(['cluster', 'add', `m${index + 1}`, '--quiet']);
    const input = `cluster:\n  enabled: true\n  server_address: 127.0.0.1:${await freeClusterPort()}\n  cluster_token: ${told.trim().split('\n').at(-1)}\n`;
    member(index).ok(['admin', 'init', '--preseed'], { input });
  }
  member(0).ok(['storage', 'create', 'pool', 'dir']);
  member(0).ok(['profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=pool']);
}, 600_000);

afterAll(async () => {
  for (const daemon of members) {
    await daemon.crash();
    rmSync(daemon.dir, { recursive: true, force: true });
  }
});

const folderOf = (index: number): string => join(member(index).dir, 'storage-pools/pool/containers/c1');
const holders = (): number[] => [0, 1].filter((index) => existsSync(folderOf(index)));
const location = (): string => member(2).incus(['list', 'c1', '--format', 'csv', '--columns', 'L']).stdout.trim();

test('requests that wait for an instance during its move continue on the new member, after its start there', async () => {
  member(0).ok(['init', '--empty', 'busy', '--target', 'm1']);
  member(0).ok(['snapshot', 'create', 'busy', 'early']);
  member(0).ok(['start', 'busy']);
  const socketPath = join(member(0).dir, 'unix.socket');
  const api = new Api(socketPath);
  const errorOf = async ({ operation, error }: Answer): Promise<string> =>
    operation === '' ? error : (await api.call('GET', `/1.0/operations/${operation}/wait`)).error;
  const url = '/1.0/instances/busy';
  const copyOn = (target: string): Promise<Answer> =>
    api.call('POST', `/1.0/instances?target=${target}`, { body: { name: `on-${target}`, source: { type: 'copy', source: 'busy' } } });
  const outcomes: Promise<string>[] = [];
  const send = async (request: Promise<Answer>): Promise<void> => void outcomes.push(errorOf(await request));
  const download = httpRequest({ socketPath, method: 'POST', path: `${url}/backups`, headers: { accept: 'application/octet-stream' } });
  const exported = once(download, 'response').then(([reply]) => buffer(reply as IncomingMessage));
  const migrate = async (): Promise<string> => {
    const path = `/1.0/operations/${(await api.call('POST', url, { body: { migration: true, live: false } })).operation}`;
    expect(await api.get(path)).toMatchObject({ class: 'websocket', location: 'm2' });
    return (await api.call('DELETE', path)).error;
  };
  // The move holds the lock until its target resumes.
  process.kill(member(1).pid, 'SIGSTOP');
  try {
    await send(api.call('POST', `${url}?target=m2`, { body: { migration: true, live: false } }));
    await until(async () => (await api.get<Instance>(url)).status === 'Stopped', 5000, 'the stop for the move');
    outcomes.push(api.call('PATCH', url, { body: { config: { 'user.note': 'late' } } }).then(errorOf));
    outcomes.push(api.call('POST', `${url}/metadata/templates?path=late.tpl`, { body: { late: true } }).then(errorOf));
    outcomes.push(migrate());
    download.end('{}');
    await send(api.call('POST', `${url}/snapshots`, { body: { name: 'late' } }));
    for (const target of ['m1', 'm3']) await send(copyOn(target));
    await send(api.call('POST', '/1.0/images', { body: { source: { type: 'snapshot', name: 'busy/early' } } }));
  } finally {
    process.kill(member(1).pid, 'SIGCONT');
  }
  const errors = await Promise.all(outcomes);
  expect(errors).toEqual(['', '', '', '', '', '', '', '']);
  expect(gunzipSync(await exported).includes('backup/index.yaml')).toBe(true);
  expect(await api.get('/1.0/images')).toHaveLength(1);
  api.close();
  expect(member(2).ok(['config', 'template', 'show', 'busy', 'late.tpl']).trim()).toBe('{"late":true}');
  const listed = member(2).ok(['list', '--format', 'csv', '--columns', 'nsL']);
  expect(listed.trim().split('\n')).toEqual(['busy,RUNNING,m2', 'on-m1,STOPPED,m1', 'on-m3,STOPPED,m3']);
  expect(member(2).ok(['config', 'get', 'busy', 'user.note']).trim()).toBe('late');
  expect(member(2).ok(['snapshot', 'list', 'busy', '--format', 'csv'])).toMatch(/^late,/m);
  member(2).ok(['delete', '--force', 'busy', 'on-m1', 'on-m3']);
}, 120_000);

test('a daemon killed in a move leaves the instance whole on one member', async () => {
  member(2).ok(['init', '--empty', 'c1', '--target', 'm1']);
  for (let file = 0; file < FILES; file++) writeFileSync(join(folderOf(0), 'rootfs', `file-${file}`), 'x'.repeat(20_000));
  const content = readdirSync(join(folderOf(0), 'rootfs')).sort();
  for (const [round, { step, end }] of STEPS.flatMap((step) => (['target', 'source'] as const).map((end) => ({ step, end }))).entries()) {
    const before = location();
    const [source, target] = before === 'm1' ? [0, 1] : [1, 0];
    const victim = end === 'target' ? target : source;
    const move = member(2).incusInBackground(['move', 'c1', '--target', `m${target + 1}`]);
    const deadlineMs = Date.now() + 30_000;
    while (!step.shows(member(source).dir, member(target).dir)) {
      if (Date.now() > deadlineMs) throw new Error(`never seen: ${step.what}`);
      await delay(1);
    }
    await member(victim).crash();
    await move;
    await member(victim).launch();
    await until(() => location().startsWith('m') && member(victim).incus(['list']).status === 0, 30_000, 'the cluster to be whole again');
    const settled = (): boolean => holders().length === 1 && location() === `m${(holders()[0] ?? 9) + 1}`;
    await until(settled, 30_000, `round ${round}, ${end} killed when ${step.what}: the instance to be on one member, as its row says`);
    const at = holders()[0] ?? 0;
    expect(readdirSync(join(folderOf(at), 'rootfs')).sort()).toEqual(content);
    expect(readFileSync(join(folderOf(at), 'rootfs/file-0'), 'utf8')).toHaveLength(20_000);
    expect(existsSync(join(member(at).dir, 'containers/c1'))).toBe(true);
  }
  // And nothing of all that is in the way of what comes.
  const last = location() === 'm1' ? 'm2' : 'm1';
  member(2).ok(['move', 'c1', '--target', last]);
  expect(location()).toBe(last);
}, 600_000);

test('a request for all instances reaches those of the other members', () => {
  member(2).ok(['project', 'create', 'all', '-c', 'features.profiles=false']);
  const ok = (...args: string[]): string => member(2).ok([...args, '--project', 'all']);
  for (const name of ['m1', 'm2', 'm3']) ok('init', '--empty', name, '--target', name);
  ok('start', 'm2');
  ok('start', '--all');
  expect(ok('list', '--format', 'csv', '--columns', 'sL')).toBe('RUNNING,m1\nRUNNING,m2\nRUNNING,m3\n');
  ok('stop', '--all', '--force');
  expect(ok('list', '--format', 'csv', '--columns', 's')).toBe('STOPPED\n'.repeat(3));
});

test('an evacuated member passes a request for all instances on, and refuses only its own', () => {
  member(2).ok(['project', 'create', 'rest', '-c', 'features.profiles=false']);
  const ok = (...args: string[]): string => member(2).ok([...args, '--project', 'rest']);
  const states = (): string => ok('list', '--format', 'csv', '--columns', 'ns');
  ok('init', '--empty', 'away', '--target', 'm1');
  ok('init', '--empty', 'stays', '--target', 'm3');
  member(0).ok(['cluster', 'evacuate', 'm3', '--action', 'stop', '--force']);
  for (const asked of [0, 2]) {
    const { status, stderr } = member(asked).incus(['start', '--all', '--project', 'rest']);
    expect({ status, stderr }).toEqual({ status: 1, stderr: expect.stringContaining('stays: Cluster member is evacuated') });
    expect(states()).toBe('away,RUNNING\nstays,STOPPED\n');
    ok('stop', '--all', '--force');
  }
  ok('delete', 'stays');
  ok('start', '--all');
  expect(states()).toBe('away,RUNNING\n');
});
