import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, watch, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, expect, test } from '@jest/globals';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { until } from '../fixtures/until.js';
import { votersSeenBy } from '../fixtures/voters.js';

/** m1, m2 and m3 vote. The tests lose m2 and m3. `test/release/cluster-runbooks.test.ts` has the refusals and the stock procedure. */

const OURS = { client: 'ours' } as const;

let cluster: FakeCluster;
let shared: string;

afterEach(async () => {
  await cluster.dispose();
  rmSync(shared, { recursive: true, force: true });
}, 60_000);

async function form(size: number): Promise<void> {
  shared = mkdtempSync(join(tmpdir(), 'incus-ts-quorum-shared-'));
  cluster = await FakeCluster.start('quorum', size);
  await until(() => votersSeenBy(cluster.member(1)).length === 3, 30_000, 'three voters');
  ours(1, 'storage', 'create', 'pool', 'dir');
  cluster.ok(1, 'profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=pool');
  cluster.importImage('image');
}

const ours = (index: number, ...args: string[]): string => cluster.member(index).ok(args, OURS);
const ordersOf = (index: number, name: string): string =>
  join(cluster.member(index).dir, 'storage-pools/pool/containers', name, 'rootfs/orders');

function tool(index: number, ...args: string[]): { readonly status: number | null; readonly out: string } {
  const env = { ...process.env, INCUS_DIR: cluster.member(index).dir };
  const { status, stdout, stderr } = spawnSync(join(import.meta.dirname, '../../bin/incusd'), ['cluster', ...args], {
    env,
    encoding: 'utf8',
  });
  return { status, out: stdout + stderr };
}

function replicate(name: string, own: number, members: string): void {
  cluster.ok(1, 'init', 'image', name, '--target', `m${own}`);
  writeFileSync(ordersOf(own, name), name);
  cluster.ok(1, 'config', 'set', name, `replication.members=${members}`);
  ours(1, 'replication', 'sync', name);
}

async function crash(...indexes: number[]): Promise<void> {
  for (const index of indexes) await cluster.member(index).crash();
}

/** The member that recovers must not be behind another by an entry that was still under way. */
async function untilRecovers(index: number): Promise<string> {
  await until(() => tool(index, 'recover-from-quorum-loss', '--dry-run').status === 0, 30_000, 'the others to lose their leader');
  return tool(index, 'recover-from-quorum-loss', '--dry-run').out;
}

const untilServes = (index: number): Promise<void> =>
  until(() => cluster.member(index).incus(['profile', 'list']).status === 0, 60_000, `m${index} to serve`);

const untilSays = (index: number, text: string): Promise<void> =>
  until(() => cluster.member(index).incus(['profile', 'list']).stderr.includes(text), 60_000, `m${index} to say "${text}"`);

test('survivors follow, running or stopped, and no instance is dropped while one of them has its disk or a replica', async () => {
  await form(5);
  const sources = [1, 2, 3, 4, 5].flatMap((index) => ['--member-config', `m${index}:source=${shared}`]);
  ours(1, 'storage', 'create', 'shared', 'dir', 'dir.shared=true', ...sources);
  replicate('a', 2, 'm2,m4');
  replicate('b', 3, 'm3,m5');
  replicate('c', 2, 'm2,m3,m4');
  cluster.ok(1, 'launch', 'image', 'own', '--target', 'm4');
  cluster.ok(1, 'init', 'image', 'lost', '--target', 'm3');
  cluster.ok(1, 'init', 'image', 'pooled', '--target', 'm3', '--storage', 'shared');
  cluster.ok(1, 'storage', 'volume', 'create', 'pool', 'scratch', '--target', 'm3');
  cluster.ok(1, 'storage', 'volume', 'attach', 'pool', 'scratch', 'pooled', '/scratch');
  const running = cluster.table(1, 'nsp').filter((row) => row.startsWith('own'));
  await crash(5);
  cluster.ok(1, 'profile', 'create', 'last');
  await crash(2, 3, 1);

  const plan = await untilRecovers(1);
  expect(plan).toContain('m1 has the newest log');
  expect(plan).toMatch(/own +\| default \| m4 +\| stays +\|/);
  expect(plan).toMatch(/\| a .*stays if m2 returns +\| goes to its replica on m4 \([^)]*\) +\|/);
  expect(plan).toMatch(/\| b .*goes to its replica on m5 .*if m5 returns/);
  expect(plan).toMatch(/\| c .*goes to its replica on m4/);
  expect(plan).toMatch(/lost .*is deleted/);
  expect(plan).toMatch(/pooled .*goes to a member with pool shared/);
  expect(tool(1, 'recover-from-quorum-loss', '-q')).toEqual({ status: 0, out: expect.stringContaining('follow by themselves') });
  await cluster.member(1).launch();
  await untilServes(4);
  const notices = ['m2', 'm3'].map((name) => cluster.member(4).incus(['cluster', 'remove', name, '--force', '--yes'], OURS));
  expect(notices.map(({ status }) => status)).toEqual([0, 0]);
  expect(notices[1]?.stderr).toContain('has lost its disk of volume "scratch"');
  cluster.member(5).spawn();
  await untilServes(5);

  expect(cluster.table(5, 'nL')).toEqual(['a,m4', 'b,m5', 'c,m4', 'own,m4', 'pooled,m4']);
  expect(cluster.table(5, 'nsp').filter((row) => row.startsWith('own'))).toEqual(running);
  for (const [name, index] of Object.entries({ a: 4, b: 5, c: 4 })) {
    await until(() => existsSync(ordersOf(index, name)), 30_000, `the replica of ${name} to become the instance`);
    expect(readFileSync(ordersOf(index, name), 'utf8')).toBe(name);
  }
  cluster.ok(1, 'start', 'a', 'b', 'c', 'pooled');
  await until(() => votersSeenBy(cluster.member(1)).length === 3, 30_000, 'the survivors to vote');
  await crash(1);
  await untilServes(4);
  cluster.ok(5, 'profile', 'create', 'without-m1');
  await cluster.member(1).launch();
  await crash(4);
  await cluster.member(4).launch();
  expect(cluster.ok(4, 'profile', 'list', '-f', 'csv')).toMatch(/last.*without-m1/s);
  expect(readdirSync(join(cluster.member(4).dir, 'database')).filter((name) => name.startsWith('raft'))).toHaveLength(1);
}, 300_000);

test('a survivor that is killed while it receives the database cleans up at its next start', async () => {
  await form(3);
  await crash(3);
  cluster.ok(1, 'profile', 'create', 'last');
  await crash(2, 1);
  expect(tool(1, 'recover-from-quorum-loss', '-q').status).toBe(0);
  await cluster.member(1).launch();
  const databases = join(cluster.member(3).dir, 'database');
  const logs = (): string[] => readdirSync(databases).filter((name) => name.startsWith('raft'));
  const awaited = (): string =>
    cluster.ok(1, 'admin', 'sql', 'global', '-f', 'csv', 'SELECT name FROM nodes JOIN nodes_survivors s ON s.node_id = nodes.id');
  const { pid } = cluster.member(1);
  // The survivor creates its new log when it has the answer of m1, which then must not send the database.
  const watcher = watch(databases, () => logs().length > 1 && process.kill(pid, 'SIGSTOP'));
  try {
    cluster.member(3).spawn();
    await until(() => logs().length > 1, 60_000, 'the new log');
    process.kill(pid, 'SIGSTOP');
    await untilSays(3, 'receiving the database');
    await crash(3);
  } finally {
    watcher.close();
    process.kill(pid, 'SIGCONT');
  }
  expect(awaited()).toContain('m3');

  await cluster.member(3).launch();
  expect(cluster.ok(3, 'profile', 'list', '-f', 'csv')).toContain('last');
  await until(() => !awaited().includes('m3'), 30_000, 'the cluster to stop waiting for m3');
  expect(logs()).toHaveLength(1);
}, 300_000);

test('a member with newer changes is named, follows only when told, and those that were cut off cannot go on', async () => {
  await form(4);
  await crash(1);
  await untilServes(4);
  cluster.ok(4, 'init', '--empty', 'newer', '--target', 'm4');
  await crash(2, 3, 4);
  // A daemon that waits for a majority serves no API.
  cluster.member(4).spawn();
  const recover = (): string => tool(1, 'recover-from-quorum-loss', '-q', '--force', '--dry-run').out;
  await until(() => recover().includes('m4 has a newer log'), 30_000, 'm4 to tell how far its log is');
  expect(tool(1, 'recover-from-quorum-loss', '-q', '--force').status).toBe(1);

  await crash(4);
  expect(tool(4, 'follow-recovery', '-q').out).toContain('knows of no recovery');
  expect(tool(1, 'recover-from-quorum-loss', '-q').status).toBe(0);
  await cluster.member(1).launch();
  cluster.ok(1, 'profile', 'create', 'after');
  for (const index of [2, 3, 4]) cluster.member(index).spawn();
  for (const index of [2, 3, 4]) await untilSays(index, 'has changes that the recovered member lacks');
  expect(cluster.member(2).incus(['profile', 'create', 'elsewhere']).status).toBe(1);

  await crash(4);
  expect(tool(4, 'follow-recovery', '-q').out).toContain('db.bin.before-recovery');
  await cluster.member(4).launch();
  expect(cluster.ok(4, 'profile', 'list', '-f', 'csv')).toContain('after');
  expect(cluster.ok(4, 'list', '-f', 'csv')).toBe('');
  expect(existsSync(join(cluster.member(4).dir, 'storage-pools/pool/containers/newer'))).toBe(true);

  cluster.ok(1, 'cluster', 'remove', 'm2', '--force', '--yes');
  await crash(2);
  expect(tool(2, 'follow-recovery', '-q').status).toBe(0);
  cluster.member(2).spawn();
  await untilSays(2, 'To use it as a standalone server');
  expect(cluster.ok(1, 'cluster', 'list', '-f', 'csv')).not.toContain('m2');
}, 300_000);

test('of two members that were both recovered, the one that gives way keeps its changes', async () => {
  await form(4);
  await crash(2, 3, 1, 4);
  expect(tool(4, 'recover-from-quorum-loss', '-q').status).toBe(0);
  await cluster.member(4).launch();
  cluster.ok(4, 'profile', 'create', 'only-here');
  await crash(4);
  expect(tool(1, 'recover-from-quorum-loss', '-q').status).toBe(0);
  await cluster.member(1).launch();
  cluster.member(4).spawn();
  await untilSays(4, 'has changes that the recovered member lacks');

  await crash(4);
  expect(tool(4, 'follow-recovery', '-q').status).toBe(0);
  await cluster.member(4).launch();
  cluster.ok(4, 'profile', 'create', 'together');
  expect(cluster.ok(1, 'profile', 'list', '-f', 'csv')).toMatch(/^default,.*\ntogether,/);
}, 300_000);

test('a successor gets the replicas of a lost member, by name and by group', async () => {
  await form(4);
  cluster.ok(1, 'cluster', 'group', 'create', 'rack');
  cluster.ok(1, 'cluster', 'group', 'add', 'm3', 'rack');
  replicate('named', 1, 'm1, m3');
  replicate('grouped', 1, '@rack');
  replicate('inherited', 3, 'm1,m3,m4');
  await crash(3);
  const remove = (successor: string) =>
    cluster.member(1).incus(['cluster', 'remove', 'm3', '--force', '--yes', '--successor', successor], OURS);
  expect(remove('m3').stderr).toContain('cannot be its own successor');
  expect(remove('m9').stderr).toContain('not found');
  expect(cluster.ok(1, 'cluster', 'list', '-f', 'csv')).toContain('m3');
  expect(remove('m4').stderr).toContain('replication.members now names "m4" instead of "m3"');
  const values = ['named', 'inherited'].map((name) => cluster.ok(1, 'config', 'get', name, 'replication.members').trim());
  expect(values).toEqual(['m1,m4', 'm1,m4']);
  const current = (): string[] => ours(1, 'replication', 'list', '-f', 'csv', '-c', 'ns').match(/,CURRENT/g) ?? [];
  await until(() => current().length === 3, 60_000, 'three current replicas');

  await crash(4);
  const { stderr } = cluster.member(1).incus(['cluster', 'remove', 'm4', '--force', '--yes'], OURS);
  expect(stderr).toContain('incus cluster rename MEMBER m4');
  cluster.ok(1, 'cluster', 'rename', 'm2', 'm4');
  await until(
    () => /^named,m4,CURRENT/m.test(ours(1, 'replication', 'list', '-f', 'csv', '-c', 'ncs')),
    60_000,
    'a replica under the old name',
  );
}, 300_000);

test('an instance on a shared pool is not deleted because its project may use no other member', async () => {
  await form(3);
  const sources = [1, 2, 3].flatMap((index) => ['--member-config', `m${index}:source=${shared}`]);
  ours(1, 'storage', 'create', 'shared', 'dir', 'dir.shared=true', ...sources);
  cluster.ok(1, 'cluster', 'group', 'create', 'rack');
  cluster.ok(1, 'cluster', 'group', 'add', 'm3', 'rack');
  const restrictions = ['restricted=true', 'restricted.cluster.groups=rack'].flatMap((key) => ['--config', key]);
  cluster.ok(1, 'project', 'create', 'tenant', ...restrictions);
  cluster.ok(1, 'init', '--empty', 'pooled', '--project', 'tenant', '--storage', 'shared');
  await crash(3, 1);
  const refusal = 'Instance "pooled" in project "tenant" cannot go to a different member';
  expect(tool(1, 'recover-from-quorum-loss', '--dry-run').out).toContain(refusal);

  await cluster.member(1).launch();
  const remove = (...more: string[]) => cluster.member(1).incus(['cluster', 'remove', 'm3', '--force', '--yes', ...more], OURS);
  expect(remove()).toMatchObject({ status: 1, stderr: expect.stringContaining(refusal) });
  expect(remove('--successor', 'm2').status).toBe(0);
  expect(cluster.ok(1, 'list', '--project', 'tenant', '-f', 'csv', '-c', 'nL').trim()).toBe('pooled,m2');
}, 300_000);
