/** Stacks in a cluster with fake drivers: their ports, and workflows whose member dies. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { CommandResult } from '../fixtures/daemon.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { until } from '../fixtures/until.js';
import { Api } from '../harness/daemons/api-call.js';

jest.setTimeout(180_000);

let cluster: FakeCluster;

const run = (line: string, input?: string): CommandResult => cluster.member(1).incus(line.split(' '), { client: 'ours', input });
const ok = (line: string, input?: string): string => cluster.member(1).ok(line.split(' '), { client: 'ours', input }).trim();
const statusOf = (stack: string): string | undefined => new RegExp(`^${stack},(\\w+)`, 'm').exec(ok('stack list -f csv'))?.[1];
const placesOf = (stack: string): string[] => [...new Set(ok(`list ${stack}- -f csv -c sL`).split('\n'))];

function service(name: string, location: string, fields: object): string {
  return `--- ${JSON.stringify({ kind: 'instance', name, image: 'base', location, restart: true, ...fields })}\n`;
}

const shop = (release: string): string =>
  ['a', 'b', 'c'].map((name) => service(`shop-${name}`, 'm1', { config: { 'limits.kernel.nofile': release } })).join('');

/** Kills m3 while the workflow that it runs meets a condition in SQL. */
async function crashDuring(line: string, condition: string): Promise<void> {
  const client = cluster.member(3).incusInBackground(line.split(' '));
  const api = new Api(join(cluster.member(3).dir, 'unix.socket'));
  const query = `SELECT 'reached' AS found FROM workflows WHERE ${condition}`;
  const isReached = async (): Promise<boolean> =>
    JSON.stringify(await api.call('POST', '/internal/sql', { body: { database: 'global', query } })).includes('reached');
  await until(isReached, 60_000, condition).finally(() => api.close());
  await cluster.member(3).crash();
  expect(await client).not.toBe(0);
}

async function bringBack(): Promise<void> {
  await cluster.member(3).launch();
  await until(() => ok('cluster list -f csv').split('ONLINE').length === 4, 60_000, 'm3 to be online');
}

beforeAll(async () => {
  cluster = await FakeCluster.start('stack-workflows', 3);
  cluster.importImage('base');
  ok('storage create default dir');
  ok('profile device add default root disk path=/ pool=default');
  ok('apply -f - --stack compose.shop', shop('100'));
});

afterAll(async () => {
  // The processes of fake instances outlive their daemon.
  run('stop --all --force');
  await cluster.dispose();
});

test('a different member rolls back the update of a member that stays down', async () => {
  const file = join(cluster.member(3).dir, 'shop.yaml');
  writeFileSync(file, shop('200'));
  const hasChanged = "EXISTS (SELECT 1 FROM instances_config WHERE key = 'limits.kernel.nofile' AND value = '200')";
  await crashDuring(`apply -f ${file} --stack compose.shop`, hasChanged);
  await until(() => statusOf('shop') === 'INTERRUPTED', 30_000, 'the status to show the interruption');
  expect(run('cluster health -f csv').stdout).toMatch(/^WARNING,stack,.*was interrupted/m);
  // A refused command leaves the recovery in place.
  expect(run('stack move shop --target typo').status).toBe(1);
  await until(() => statusOf('shop') === 'RUNNING', 90_000, 'the recovery');
  expect(ok('list shop- -f csv -c limits.kernel.nofile')).toBe('100\n100\n100');
  await bringBack();
});

test('a stack with a stopped service is degraded, and a note of health', () => {
  const note = 'Some services of stack "shop" are stopped';
  expect(run('cluster health').stdout).not.toMatch(/stack "shop"/);
  ok('stop --force shop-a');
  expect([statusOf('shop'), run('cluster health').stdout]).toEqual(['DEGRADED', expect.stringContaining(note)]);
  ok('start shop-a');
  expect(run('cluster health').stdout).not.toContain(note);
});

test('the next daemon finishes a move', async () => {
  await crashDuring('stack move shop --target m2', "state ->> 'begun' >= 1");
  await bringBack();
  await until(() => statusOf('shop') === 'RUNNING', 90_000, 'the recovery');
  expect(placesOf('shop')).toEqual(['RUNNING,m2']);
});

test('moves, new instances and evacuations avoid a member whose port is taken', () => {
  const port = { type: 'proxy', listen: 'tcp:0.0.0.0:28432', connect: 'tcp:127.0.0.1:80' };
  ok('profile create site', JSON.stringify({ devices: { port } }));
  ok('launch base other --target m1 -p default -p site');
  ok('apply -f - --stack compose.blog', service('blog-web', 'm3', { devices: { port }, config: { 'cluster.evacuate': 'migrate' } }));
  expect(run('stack move blog --target m1').stderr).toContain('m1 already publishes tcp port 28432');
  ok('create base new-one -p default -p site');
  expect(placesOf('new')).toEqual(['STOPPED,m2']);
  const config = { 'placement.label': 'wiki', 'placement.policy': 'together', 'placement.enforcement': 'required' };
  ok('apply -f - --stack compose.wiki', service('wiki-db', '', { config }) + service('wiki-web', '', { config, devices: { port } }));
  expect(placesOf('wiki')).toEqual(['RUNNING,m2']);
  ok('stack stop wiki');
  ok('cluster evacuate m3 --force');
  expect(placesOf('blog')).toEqual(['RUNNING,m2']);
  ok('create base new-two -p default -p site');
});
