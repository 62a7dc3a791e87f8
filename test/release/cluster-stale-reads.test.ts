import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { stockClient } from '../fixtures/daemon.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { testIf } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';
import { Api } from '../harness/daemons/api-call.js';

/** One of three members is left: what it remembers is told to who asks for it, and to nobody else. */

let cluster: FakeCluster;
let api: Api;

beforeAll(async () => {
  cluster = await FakeCluster.start('stale', 3);
  cluster.ok(1, 'storage', 'create', 'local', 'dir');
  cluster.ok(1, 'profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=local');
  cluster.importImage('tiny');
  for (const [index, name] of ['c1', 'c2'].entries()) cluster.ok(1, 'launch', 'tiny', name, '--quiet', '--target', `m${index + 1}`);
  api = new Api(join(cluster.member(1).dir, 'unix.socket'));
}, 300_000);

afterAll(async () => {
  api?.close();
  await cluster?.dispose();
}, 60_000);

const ours = (...args: readonly string[]): ReturnType<ReturnType<FakeCluster['member']>['incus']> =>
  cluster.member(1).incus(args, { client: 'ours' });
const ask = async (cacheControl?: string): Promise<number> =>
  (await api.call('GET', '/1.0/profiles', cacheControl === undefined ? {} : { headers: { 'cache-control': cacheControl } })).status;

test('while there is a majority the flag changes nothing', () => {
  ours('list'); // the hint of the first run
  const plain = ours('list', '--format', 'csv', '--columns', 'nsL');
  expect(plain.stdout).toBe('c1,RUNNING,m1\nc2,RUNNING,m2\n');
  expect(ours('list', '--format', 'csv', '--columns', 'nsL', '--stale')).toEqual(plain);
});

test('without a majority the last member tells what it remembers, and how old that may be', async () => {
  await cluster.member(2).crash();
  await cluster.member(3).crash();
  await until(async () => (await ask()) === 503, 20_000, 'the member to notice');
  const refused = ours('list');
  expect(refused.status).toBe(1);
  expect(refused.stderr).toMatch(
    /The cluster is unavailable: 1 of 3 .* missing: m2, m3\nRun again with --stale to see the last data that the member has\.\n$/,
  );
  const remembered = ours('list', '--format', 'csv', '--columns', 'nsL', '--stale');
  expect(remembered).toMatchObject({ status: 0, stdout: 'c1,RUNNING,m1\nc2,ERROR,m2\n' });
  expect(remembered.stderr).toMatch(/^The cluster is unavailable\. The data shown may be up to \d+ seconds old\.\n$/);
  // Also what only the member that is away could tell of in full.
  expect(ours('config', 'show', 'c2', '--stale').stdout).toContain('volatile.last_state.power: RUNNING');
  for (const what of [
    ['profile', 'list'],
    ['cluster', 'list'],
    ['network', 'list'],
    ['storage', 'list'],
    ['image', 'list'],
    ['info', 'c1'],
  ])
    expect({ what, ...ours(...what, '--stale') }).toMatchObject({ what, status: 0 });
  expect(ours('cluster', 'list', '--stale').stdout).toContain('as seen from m1');
  // Changes are refused as ever, and without the hint.
  expect(ours('profile', 'create', 'new').stderr).not.toContain('--stale');
  expect(ours('config', 'set', 'c1', 'user.key=value').stderr).toMatch(/missing: m2, m3\n$/);
  expect(ours('profile', 'create', 'new', '--stale')).toMatchObject({
    status: 1,
    stderr: expect.stringContaining('missing: m2, m3'),
  });
}, 60_000);

test('an answer that is older than the client accepts is refused, and who says nothing is refused as before', async () => {
  expect(await ask('max-stale')).toBe(200);
  expect(await ask('max-stale=3600')).toBe(200);
  expect(await ask('max-stale=0')).toBe(503);
  expect(await ask('no-cache')).toBe(503);
  expect(await ask()).toBe(503);
}, 30_000);

testIf(stockClient() !== undefined, 'needs stock Incus 6.0')(
  'the stock client reports that the cluster is unavailable',
  () => {
    const stock = cluster.member(1).incus(['list'], { client: 'stock' });
    expect(stock).toMatchObject({ status: 1, stderr: expect.stringContaining('The cluster is unavailable') });
  },
  30_000,
);

test('a member that starts alone says whom it waits for', async () => {
  await cluster.member(1).crash();
  cluster.member(1).spawn();
  const waits = /Daemon is (starting up|not ready yet): 1 of 3 database members are reachable, missing: m2, m3/;
  await until(() => waits.test(ours('list').stderr), 30_000, 'the member to say it');
  expect(ours('list', '--stale').stderr).toMatch(waits);
  expect(ours('admin', 'waitready', '--timeout=1').stderr).toMatch(waits);
}, 60_000);
