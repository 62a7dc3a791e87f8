import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { UsageHistory } from '@incus/api/host/usage.js';
import type { InstanceGlance, InstanceSummary } from '@incus/api/instances/instance-summary.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { until } from '../fixtures/until.js';
import { historyKey, prefillUsage } from '../fixtures/usage-history.js';

/** Summaries, glances and histories of instances on other members. */

jest.setTimeout(120_000);

const DAY_MS = 86_400_000;
let cluster: FakeCluster;

beforeAll(async () => {
  cluster = await FakeCluster.start('usage', 3);
  cluster.ok(1, 'storage', 'create', 'local', 'dir');
  cluster.ok(1, 'profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=local');
  cluster.importImage('tiny');
  for (const at of [1, 3]) cluster.ok(1, 'launch', 'tiny', `c${at}`, '--quiet', '--target', `m${at}`);
  cluster.ok(1, 'create', 'tiny', 'moved', '--quiet', '--target', 'm2');
});
afterAll(() => cluster?.dispose());

const query = <T>(path: string): T => JSON.parse(cluster.ok(1, 'query', `/1.0/${path}`)) as T;
const statuses = (): string[] =>
  query<InstanceSummary[]>('x-instances').map(({ name, location, status }) => `${name} ${location} ${status}`);
const glanced = (): string[] => query<InstanceGlance[]>('x-instance-glances?name=c1&name=c3&name=moved').map(({ name }) => name);
/** The different values, oldest first. */
const cpuOf = (path: string): unknown[] => [...new Set(query<UsageHistory>(`x-usage/${path}`).series.cpu)];

function prefill(at: number, instance: string | undefined, daysAgo: number, cpu: number): Promise<void> {
  const toMs = Date.now() - daysAgo * DAY_MS;
  const past = { fromMs: toMs - DAY_MS, toMs, usage: () => [cpu, 0, 0, 0, 0, 0, 0] };
  return prefillUsage(cluster.member(at).dir, instance === undefined ? past : { ...past, instance });
}

test('one member answers for all, and a target chooses the server', async () => {
  expect(statuses()).toEqual(['c1 m1 Running', 'c3 m3 Running', 'moved m2 Stopped']);
  expect(glanced()).toEqual(['c1', 'c3']);
  await prefill(2, undefined, 5, 777);
  expect(cpuOf('server?range=month&target=m2')).toContain(777);
  expect(cpuOf('server?range=month')).not.toContain(777);
});

test('a long list arrives compressed', () => {
  const description = 'long '.repeat(4000);
  cluster.ok(1, 'config', 'set', 'c3', '--property', `description=${description}`);
  const socket = join(cluster.member(1).dir, 'unix.socket');
  const body = execFileSync('curl', [
    '-sf',
    '--unix-socket',
    socket,
    '-H',
    'Accept-Encoding: gzip',
    'http://incus/1.0/x-instances?name=c3',
  ]);
  expect(JSON.parse(gunzipSync(body).toString())).toMatchObject({ metadata: [{ description }] });
});

test('after a move the history has both parts, and a deletion removes both', async () => {
  await prefill(2, 'moved', 9, 2);
  cluster.ok(1, 'move', 'moved', '--target', 'm3', '--quiet');
  await prefill(3, 'moved', 5, 3);
  expect(cpuOf('instances/moved?range=month')).toEqual([null, 2, 3]);
  const key = await historyKey(cluster.member(1).dir, 'moved');
  const files = (): number[] => [1, 2, 3].filter((at) => existsSync(join(cluster.member(at).dir, 'database/usage', key)));
  expect(files()).toEqual([2, 3]);
  cluster.ok(1, 'delete', 'moved');
  await until(() => files().length === 0, 10_000, 'the files to be deleted');
});

test('a running instance gets its first points without a request', async () => {
  await until(() => cpuOf('instances/c3').some((cpu) => cpu !== null), 30_000, 'the first rate', 500);
});

test('a member that hangs costs only its own rows, and its history outlives kill -9', async () => {
  await prefill(3, 'c3', 5, 4);
  const third = cluster.member(3);
  process.kill(third.pid, 'SIGSTOP');
  await until(() => cluster.member(1).incus(['query', '/1.0/x-instances']).status === 0, 20_000, 'a leader');
  expect(statuses()).toEqual(['c1 m1 Running', 'c3 m3 Error']);
  expect(glanced()).toEqual(['c1']);
  expect(cpuOf('instances/c3?range=month')).toEqual([null]);
  await third.crash();
  await third.launch();
  await until(() => cpuOf('instances/c3?range=month').includes(4), 20_000, 'the history of the member');
});
