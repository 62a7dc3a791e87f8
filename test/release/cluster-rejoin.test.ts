import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';
import { freeClusterPort } from '../fixtures/free-port.js';
import { enableCluster } from '../fixtures/log-engine.js';

/** A server that has instances joins a cluster with them, on fake drivers: what can block the join, and what can go wrong. */

let one: TestDaemon;
let two: TestDaemon;
let address = '';

beforeAll(async () => {
  one = await TestDaemon.start({ flags: ['--fake'], name: 'joined-1' });
  two = await TestDaemon.start({ flags: ['--fake'], name: 'joined-2' });
  address = `127.0.0.1:${await freeClusterPort()}`;
  one.ok(['config', 'set', `core.https_address=127.0.0.1:${await freeClusterPort()}`]);
  await enableCluster(one, 'm1');
  one.ok(['storage', 'create', 'pool', 'dir']);
  one.ok(['profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=pool']);
  one.ok(['init', '--empty', 'c1']);
}, 120_000);
afterAll(async () => {
  for (const daemon of [one, two]) {
    await daemon.crash();
    rmSync(daemon.dir, { recursive: true, force: true });
  }
});

const preseed = (): string => {
  const token = one.ok(['cluster', 'add', 'm2', '--quiet']).trim().split('\n').at(-1);
  return `cluster:\n  enabled: true\n  server_address: ${address}\n  cluster_token: ${token}\n`;
};
/** The same as a request, for a client that runs in the background. */
const request = (): string[] => {
  const put = {
    server_name: 'm2',
    enabled: true,
    server_address: address,
    cluster_address: (JSON.parse(one.ok(['query', '/1.0'])) as { config: Record<string, string> }).config['core.https_address'],
    cluster_certificate: readFileSync(join(one.dir, 'cluster.crt'), 'utf8'),
    cluster_token: one.ok(['cluster', 'add', 'm2', '--quiet']).trim().split('\n').at(-1),
  };
  return ['query', '--wait', '-X', 'PUT', '-d', JSON.stringify(put), '/1.0/cluster'];
};
/** As an operator does it on a server that was removed while it was away. */
const leave = async (before: () => void = () => undefined): Promise<string> => {
  one.ok(['cluster', 'remove', 'm2', '--force', '--yes']);
  await two.stop();
  before();
  const env = { ...process.env, INCUS_DIR: two.dir };
  const { status, stdout, stderr } = spawnSync(join(import.meta.dirname, '../../bin/incusd'), ['cluster', 'leave', '-q', '--force'], {
    env,
    encoding: 'utf8',
  });
  if (status !== 0) throw new Error(stderr);
  await two.launch();
  return stdout;
};
/** Name, state and process of the server's own instances. */
const instances = (by: TestDaemon): string[] => by.ok(['list', '-f', 'csv', '-c', 'nsp']).trim().split('\n').sort();
const isClustered = (): boolean => two.ok(['query', '/1.0/cluster']).includes('"enabled": true');

test('all problems are reported together, and nothing has changed', () => {
  two.ok(['storage', 'create', 'pool', 'dir']);
  two.ok(['storage', 'create', 'other', 'dir']);
  two.ok(['profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=pool']);
  two.ok(['profile', 'create', 'web']);
  two.ok(['profile', 'device', 'add', 'web', 'extra', 'disk', 'path=/mnt', 'source=/tmp']);
  two.ok(['project', 'create', 'apart', '-c', 'features.profiles=false', '-c', 'features.images=false']);
  two.ok(['network', 'create', 'br-two', 'ipv4.address=none', 'ipv6.address=none']);
  for (const name of ['c1', 'c2']) two.ok(['init', '--empty', name]);
  two.ok(['init', '--empty', 'c3', '-p', 'default', '-p', 'web']);
  two.ok(['init', '--empty', 'c4', '--project', 'apart']);
  two.ok(['start', 'c2']);
  two.ok(['storage', 'volume', 'create', 'pool', 'data']);
  two.ok(['snapshot', 'create', 'c2', 'before']);
  const before = instances(two);
  const refused = two.incus(['admin', 'init', '--preseed'], { input: preseed() });
  expect(refused.status).not.toBe(0);
  const problems = refused.stderr
    .split('\n - ')
    .slice(1)
    .map((line) => line.trim());
  expect(problems).toEqual([
    expect.stringContaining('in project "apart", which the cluster does not have: create it there with "incus project create apart '),
    expect.stringContaining(
      'storage pool "other", which the cluster does not have: create it there with "incus storage create other dir", or',
    ),
    expect.stringContaining('network "br-two", which the cluster does not have'),
    expect.stringContaining('The cluster has an instance "c1" already, on member m1: rename one of them'),
    expect.stringContaining('profile "web", which the cluster does not have'),
  ]);
  expect([isClustered(), instances(two)]).toEqual([false, before]);
  expect(one.ok(['cluster', 'list', '-f', 'csv']).trim().split('\n')).toHaveLength(1);
  // As the list says.
  two.ok(['rename', 'c1', 'c5']);
  two.ok(['storage', 'delete', 'other']);
  two.ok(['network', 'delete', 'br-two']);
  one.ok(['project', 'create', 'apart', '-c', 'features.profiles=false', '-c', 'features.images=false']);
  one.ok(['profile', 'create', 'web']);
  const again = two.incus(['admin', 'init', '--preseed'], { input: preseed() });
  expect(again.stderr).toContain(
    'Instances of this server have device "extra" from profiles "default", "web", which has none in the cluster',
  );
  one.ok(['profile', 'device', 'add', 'web', 'extra', 'disk', 'path=/mnt', 'source=/tmp']);
}, 120_000);

/** What can be seen of a join from outside, in its order. */
const STEPS: Readonly<Record<string, () => boolean>> = {
  'it is given the log': () => readdirSync(join(two.dir, 'database')).some((name) => /^(raft|etcd)-/.test(name)),
  'it has the database': () => two.log.split('received the cluster database').length > (seen.get('database') ?? 1),
  'the cluster has its instances': () => one.ok(['admin', 'sql', 'global', "SELECT name FROM instances WHERE name = 'c5'"]).includes('c5'),
};
const seen = new Map<string, number>();

test.each(Object.keys(STEPS))(
  'killed when %s, it is a member or what it was, and its instances run on',
  async (step) => {
    const before = instances(two);
    seen.set('database', two.log.split('received the cluster database').length);
    const joining = two.incusInBackground(request());
    const deadlineMs = Date.now() + 60_000;
    while (STEPS[step]?.() !== true) {
      if (Date.now() > deadlineMs) throw new Error(`never seen: ${step}`);
      await delay(1);
    }
    await two.crash();
    await joining;
    await two.launch();
    if (isClustered()) {
      expect(instances(two)).toEqual([...before, ...instances(one).filter((line) => line.startsWith('c1,'))].sort());
      await leave();
    }
    expect(instances(two)).toEqual(before);
    expect(two.ok(['storage', 'volume', 'show', 'pool', 'data'])).toContain('name: data');
  },
  180_000,
);

test('the stock client joins it, and everything is in the cluster as it was', () => {
  const before = instances(two);
  two.ok(['admin', 'init', '--preseed'], { input: preseed() });
  expect(instances(one)).toEqual([...before, 'c1,STOPPED,'].sort());
  expect(one.ok(['snapshot', 'list', 'c2', '-f', 'csv'])).toContain('before');
  expect(one.ok(['list', '--project', 'apart', '-f', 'csv', '-c', 'nL']).trim()).toBe('c4,m2');
  expect(one.ok(['storage', 'volume', 'list', 'pool', 'type=custom', '-f', 'csv', '-c', 'nL']).trim()).toBe('data,m2');
  one.ok(['restart', '--force', 'c2']);
  one.ok(['delete', '--force', 'c2', 'c3', 'c5']);
}, 120_000);

test('a server that has lost its database gets back what is on its pools, and joins with that', async () => {
  const told = await leave(() => rmSync(join(two.dir, 'database/global'), { recursive: true }));
  expect(told).toContain('run "incus admin recover" to add its instances and volumes again');
  expect(two.ok(['storage', 'list', '-f', 'csv'])).toBe('');
  const refused = two.incus(['admin', 'init', '--preseed'], { input: preseed() });
  expect(refused.stderr).toMatch(/storage-pools\/pool is in use, but the cluster needs it for a storage pool.*incus admin recover/);
  two.ok(['project', 'create', 'apart', '-c', 'features.profiles=false', '-c', 'features.images=false']);
  const pools = [{ name: 'pool', driver: 'dir', config: { source: join(two.dir, 'storage-pools/pool') } }];
  two.ok(['query', '-X', 'POST', '-d', JSON.stringify({ pools }), '/internal/recover/import']);
  expect(two.ok(['storage', 'list', '-f', 'csv'])).toContain('CREATED');
  two.ok(['start', 'c4', '--project', 'apart']);
  const before = two.ok(['list', '--project', 'apart', '-f', 'csv', '-c', 'nsp']);
  two.ok(['admin', 'init', '--preseed'], { input: preseed() });
  expect(one.ok(['list', '--project', 'apart', '-f', 'csv', '-c', 'nsp'])).toBe(before);
  expect(one.ok(['storage', 'volume', 'list', 'pool', 'type=custom', '-f', 'csv', '-c', 'nL']).trim()).toBe('data,m2');
  expect(two.log).not.toContain('FOREIGN KEY');
}, 180_000);
