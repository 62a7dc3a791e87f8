import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { CephMembers } from '../fixtures/ceph-members.js';
import { until } from '../fixtures/until.js';

/** A frozen file system stands for a Ceph that falls silent during an operation: the lock is confirmed, and then every write waits. */

jest.setTimeout(300_000);

/** More than Node has threads by default. */
const STARTED = ['c1', 'c2', 'c3', 'c4', 'c5'];
const FROZEN = [...STARTED, 'edited'];

let cluster: CephMembers;
const volumeOf = (pool: string, name: string): string => join(cluster.member(0).daemon.dir, 'storage-pools', pool, 'containers', name);

function described(pool: string, name: string, text: string): Promise<unknown> {
  const file = join(volumeOf(pool, name), 'backup.yaml');
  return until(() => existsSync(file) && readFileSync(file, 'utf8').includes(text), 60_000, `"${text}" in backup.yaml of ${name}`);
}

function threadsWaiting(count: number): Promise<unknown> {
  const children = ['-L', '--ppid', String(cluster.member(0).daemon.pid), '-o', 'state='];
  const states = (): string[] => execFileSync('ps', children, { encoding: 'utf8' }).split('\n');
  return until(() => states().filter((state) => state === 'D').length >= count, 60_000, `${count} threads to wait for their volumes`);
}

beforeAll(async () => {
  cluster = await CephMembers.start(1);
});

afterAll(async () => {
  cluster.member(0).daemon.incus(['stop', '--all', '--force']);
  await cluster.dispose();
});

test('operations that wait for their volumes delay neither lists nor other pools, and finish later', async () => {
  cluster.incus('storage create local dir');
  for (const name of FROZEN) cluster.incus(`init busybox ${name}`);
  for (const name of FROZEN) await described('shared', name, `name: ${name}`);
  const starts: Promise<number>[] = [];
  const frozen: string[] = [];
  try {
    for (const name of FROZEN) {
      // It would freeze the host's own file system if the volume were not mounted.
      execFileSync('mountpoint', ['--quiet', volumeOf('shared', name)]);
      execFileSync('fsfreeze', ['--freeze', volumeOf('shared', name)]);
      frozen.push(volumeOf('shared', name));
    }
    cluster.incus('config set edited user.note=late');
    await threadsWaiting(1);
    for (const name of STARTED) starts.push(cluster.member(0).daemon.incusInBackground(['start', name]));
    await threadsWaiting(FROZEN.length);

    cluster.incus('launch busybox other --storage local');
    expect(cluster.incus('list --format csv --columns nsD')).toContain('other,RUNNING');
    await described('local', 'other', 'name: other');
  } finally {
    for (const path of frozen) execFileSync('fsfreeze', ['--unfreeze', path]);
  }
  expect(await Promise.all(starts)).toEqual(STARTED.map(() => 0));
  await described('shared', 'edited', 'user.note: late');
  for (const name of STARTED) await described('shared', name, 'volatile.last_state.power: RUNNING');
  expect(cluster.blockingCalls()).toBe('');
});
