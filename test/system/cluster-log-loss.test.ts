import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { until } from '../fixtures/until.js';
import { votersSeenBy } from '../fixtures/voters.js';

jest.setTimeout(300_000);

/**
 * Claim: a member whose log is damaged or lost comes back with all that it owns, and nothing acknowledged is lost, as soon as a
 * majority of the others is there. Method: three members on fake drivers, the third of which suffers it all, one after the other.
 */
let cluster: FakeCluster;
let victim: TestDaemon;
beforeAll(async () => {
  cluster = await FakeCluster.start('log-loss', 3);
  victim = cluster.member(3);
  cluster.ok(1, 'storage', 'create', 'pool', 'dir');
  cluster.ok(1, 'profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=pool');
  cluster.ok(1, 'init', '--empty', 'c3', '--target', 'm3');
});
afterAll(() => cluster.dispose());

/** Where the log is that the member's next start goes on with. */
function raftOf({ dir }: TestDaemon): string {
  const databases = join(dir, 'database');
  const folders = readdirSync(databases).filter((name) => /^raft(-|$)/.test(name));
  expect(folders).toHaveLength(1);
  return join(databases, folders[0] ?? '');
}

/** One bit in the middle of what was written. */
function flip(daemon: TestDaemon): void {
  const folder = join(raftOf(daemon), 'log');
  const path = join(
    folder,
    readdirSync(folder)
      .filter((name) => name.endsWith('.log'))
      .toSorted()
      .at(-1) ?? '',
  );
  const bytes = readFileSync(path);
  const end = bytes.findLastIndex((byte) => byte !== 0);
  const middle = Math.floor(end / 2);
  bytes[middle] = (bytes[middle] ?? 0) ^ 1;
  writeFileSync(path, bytes);
}

const profiles = (daemon: TestDaemon): string[] =>
  daemon
    .ok(['profile', 'list', '-f', 'csv', '-c', 'n'])
    .trim()
    .split('\n')
    .filter((name) => name !== 'default')
    .toSorted();

const tool = (...args: readonly string[]): { readonly stderr: string } =>
  spawnSync(join(import.meta.dirname, '../../bin/incusd'), ['cluster', ...args], {
    env: { ...process.env, INCUS_DIR: victim.dir },
    encoding: 'utf8',
    timeout: 60_000,
  });

async function isWhole(expected: readonly string[]): Promise<void> {
  expect(profiles(victim)).toEqual(expected);
  expect(cluster.table(3, 'nL')).toEqual(['c3,m3']);
  await until(() => votersSeenBy(cluster.member(1)).length === 3, 30_000, 'it to vote again');
  expect(cluster.ok(1, 'cluster', 'list', '-f', 'csv').match(/ONLINE/g)).toHaveLength(3);
}

test('one bit in the middle', async () => {
  cluster.ok(3, 'profile', 'create', 'a-by-itself');
  await victim.crash();
  cluster.ok(1, 'profile', 'create', 'b-without-it');
  flip(victim);
  expect(tool('repair-log', '--yes').stderr).toContain('the other members still have the log');
  await victim.launch();
  expect(victim.log).toContain('requesting a new log from other members');
  await isWhole(['a-by-itself', 'b-without-it']);
  expect(existsSync(join(victim.dir, 'database/raft.damaged/log'))).toBe(true);
  // It counts as before: with it and one other there is a majority.
  await cluster.member(2).crash();
  await until(() => victim.incus(['profile', 'create', 'c-with-two']).status === 0, 30_000, 'a majority with it');
  await cluster.member(2).launch();
});

test('all of it, while nobody else is there', async () => {
  for (const index of [1, 2, 3]) await cluster.member(index).crash();
  rmSync(raftOf(victim), { recursive: true });
  victim.spawn();
  expect(tool('repair-log', '--yes').stderr).toContain('the other members still have the log');
  const waits = (): number => victim.log.split('waiting for other members to send a new log').length - 1;
  await until(() => waits() > 0, 30_000, 'it to find nobody');
  cluster.member(1).spawn();
  // Killed while it waits it asks again. One of the others may lack what this one lost: that is no majority.
  await victim.crash();
  const before = waits();
  victim.spawn();
  await until(() => waits() > before, 30_000, 'it to ask again');
  expect(victim.incus(['profile', 'list']).status).not.toBe(0);
  cluster.member(2).spawn();
  for (const index of [1, 2, 3]) await cluster.member(index).becomeReady();
  await isWhole(['a-by-itself', 'b-without-it', 'c-with-two']);
});

test('of a member that was removed meanwhile', async () => {
  await victim.crash();
  cluster.ok(1, 'cluster', 'remove', 'm3', '--force', '--yes');
  flip(victim);
  const { status, stderr } = await TestDaemon.attempt(victim.dir);
  expect([status, stderr]).toEqual([
    1,
    expect.stringMatching(/member "m3" was removed from the cluster at .*incusd cluster leave --force/),
  ]);
  expect(tool('leave', '--force', '-q').stderr).toBe('');
  await victim.launch();
  expect(profiles(victim)).toEqual([]);
});
