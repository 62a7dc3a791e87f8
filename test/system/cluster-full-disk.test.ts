import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { setImmediate } from 'node:timers/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { type LogEntry, memberId, type Membership } from '@incus/cluster/raft/types.js';
import { MemberDisk, type MemberDiskOptions } from '@incus/cluster/runtime/log/member-disk.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { until as eventually } from '../fixtures/until.js';

const self = memberId('m1');
const membership: Membership = { voters: [self], learners: [] };
const KiB = 1024;
const options: MemberDiskOptions = { segmentBytes: 64 * KiB, reserveBytes: 128 * KiB, retryMs: 5 };
const entry = (index: number): LogEntry => ({ index, term: 1, payload: { kind: 'command', command: new Uint8Array(8 * KiB).fill(index) } });

let disk: string;
let folder: string;

function run(program: string, ...args: readonly string[]): void {
  const { status, stderr } = spawnSync(program, args, { encoding: 'utf8' });
  if (status !== 0) throw new Error(`${program}: ${stderr}`);
}
/** Takes all room but `left` bytes. */
function fill(left: number): void {
  const { bavail, bsize } = statfsSync(disk);
  try {
    writeFileSync(join(disk, 'ballast'), Buffer.alloc(Math.max(0, bavail * bsize - left)));
  } catch (error) {
    // A running daemon took some of it: the disk is full all the same.
    if (left > 0 || (error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error;
  }
}
const free = (): void => rmSync(join(disk, 'ballast'));
async function until(what: string, holds: () => boolean): Promise<void> {
  const deadline = Date.now() + 60_000;
  while (!holds()) {
    if (Date.now() > deadline) throw new Error(`never: ${what}`);
    await setImmediate();
  }
}

describe("a member's log on a full disk", () => {
  beforeEach(() => {
    disk = mkdtempSync(join(tmpdir(), 'incus-ts-full-'));
    run('mount', '-t', 'tmpfs', '-o', 'size=2m,mode=0700', 'incus-ts-full', disk);
    folder = join(disk, 'raft');
  });
  afterEach(() => {
    run('umount', '-l', disk);
    rmSync(disk, { recursive: true, force: true });
  });

  test('takes no more, finishes what was accepted, waits, and goes on when there is room', async () => {
    await MemberDisk.create(folder, { cluster: 'c1', member: self, membership });
    let changes = 0;
    const { disk: member } = await MemberDisk.open(folder, 0, { ...options, onRoom: () => changes++ });
    const { log } = member;
    const append = (index: number) => log.persist({ hardState: undefined, append: [entry(index)] });
    await log.persist({ hardState: { term: 1, votedFor: self, commit: 0 }, append: [entry(1)] });
    fill(4 * KiB);

    // The blocks that were given already, then the reserve: at least that much is still taken.
    let index = 1;
    while (!log.isFull) await append(++index);
    expect(changes).toBe(1);
    const fullAt = index;
    for (; index < fullAt + 8;) await append(++index);
    await log.persist({ hardState: { term: 2, votedFor: self, commit: 1 }, append: [] });

    // Everything is gone: writing waits, nothing fails, and what is there can be read.
    const done: number[] = [];
    const waiting: Promise<void>[] = [];
    while (!log.waitsForRoom) {
      const at = ++index;
      const one = append(at).then(() => void done.push(at));
      waiting.push(one);
      await Promise.race([one, until('it waits', () => log.waitsForRoom)]);
    }
    expect(done).not.toContain(index);
    expect((await log.read(1, 1))[0]).toEqual(entry(1));
    // A part of a snapshot waits too, and takes nothing of what was kept for the log.
    const snapshot = { index: 500, term: 2, membership, bytes: 64 * KiB, digest: '' };
    const staged = member.snapshots.stage({ snapshot, offset: 0, data: new Uint8Array(64 * KiB) });

    free();
    await Promise.all([...waiting, staged]);
    expect(done.at(-1)).toBe(index);
    await until('it is not full', () => !log.isFull);
    expect(changes).toBe(2);
    await append(++index);
    await member.close();

    const { disk: again, state } = await MemberDisk.open(folder, 0, options);
    expect([state.entries.length, state.hardState.term, state.staged?.offset]).toEqual([index, 2, 64 * KiB]);
    await again.close();
  });

  test('can be started and stopped', async () => {
    await MemberDisk.create(folder, { cluster: 'c1', member: self, membership });
    const { disk: first } = await MemberDisk.open(folder, 0, options);
    await first.log.persist({ hardState: { term: 1, votedFor: self, commit: 0 }, append: [entry(1)] });
    fill(0);
    let index = 1;
    for (; !first.log.waitsForRoom;) {
      const waiting = first.log.persist({ hardState: undefined, append: [entry(++index)] }).catch((error: unknown) => error);
      const outcome = await Promise.race([waiting, until('it waits', () => first.log.waitsForRoom)]);
      expect(outcome).toBeUndefined();
    }
    await first.stopWaiting();
    await expect(first.log.persist({ hardState: undefined, append: [] })).rejects.toMatchObject({ kind: 'internal' });
    await first.close();
    for (const round of [1, 2, 3]) {
      const { disk: again, state } = await MemberDisk.open(folder, 0, options);
      expect([round, again.log.isFull, state.entries.length]).toEqual([round, true, index - 1]);
      await again.close();
    }
    free();
    // Nobody writes: it is noticed all the same.
    const { disk: idle } = await MemberDisk.open(folder, 0, options);
    fill(0);
    for (index--; !idle.log.isFull;) await idle.log.persist({ hardState: undefined, append: [entry(++index)] });
    free();
    await until('an idle member is not full', () => !idle.log.isFull);
    await idle.close();
    index++;
    const { disk: last } = await MemberDisk.open(folder, 0, options);
    expect(last.log.isFull).toBe(false);
    await last.log.persist({ hardState: undefined, append: [entry(index)] });
    await last.close();
  });

  test('can be started when the log has its reserve and nothing else has room', async () => {
    // Found by the simulation of machines: the note of how often it was started needs a new file.
    await MemberDisk.create(folder, { cluster: 'c1', member: self, membership });
    await (await MemberDisk.open(folder, 0, options)).disk.close();
    fill(0);
    for (const round of [1, 2, 3]) {
      const { disk: full } = await MemberDisk.open(folder, 0, options);
      expect([round, full.log.isFull]).toEqual([round, false]);
      await full.close();
    }
    free();
    const { disk: last } = await MemberDisk.open(folder, 0, options);
    await last.close();
  });
});

describe('a cluster whose leader has a full disk', () => {
  let cluster: FakeCluster;
  beforeAll(async () => {
    cluster = await FakeCluster.start('full', 4, (dir) => {
      disk = join(dir, 'database');
      run('mkdir', '-m', '0700', disk);
      run('mount', '-t', 'tmpfs', '-o', 'size=160m,mode=0700', 'incus-ts-full', disk);
    });
    await eventually(() => roles(1).split(',').includes('database-leader'), 30_000, 'the first member to lead');
  }, 120_000);
  afterAll(async () => {
    await cluster?.member(1).crash();
    spawnSync('umount', ['-l', disk]);
    await cluster?.dispose();
  }, 60_000);

  /** As the second member shows the others. */
  const shown = (index: number, column: 'r' | 'm'): string =>
    cluster
      .ok(2, 'cluster', 'list', '--format', 'csv', '--columns', `n${column}`)
      .split('\n')
      .find((line) => line.startsWith(`m${index},`)) ?? '';
  const roles = (index: number): string => shown(index, 'r').slice(3).replaceAll('"', '');
  const figure = (index: number, name: string): string =>
    new RegExp(`^${name}(?:{.*})? (.*)$`, 'm').exec(cluster.member(index).ok(['query', '/1.0/metrics'], { client: 'ours' }))?.[1] ?? '';

  test('names it everywhere, goes on with another leader and another voter, and takes it back when there is room', async () => {
    expect(figure(1, 'incus_database_disk_full')).toBe('0');
    fill(0);
    // What is written ahead lasts for a while, so the cluster has to write something.
    const big = 'x'.repeat(100_000);
    let count = 0;
    await eventually(
      () => {
        cluster.ok(2, 'project', 'create', `p${++count}`);
        cluster.ok(2, 'project', 'set', `p${count}`, `user.big=${big}`);
        return shown(1, 'm').includes('The disk that holds the database is full');
      },
      60_000,
      'the list of members to say it',
    );
    await eventually(() => !roles(1).includes('leader') && !roles(1).split(',').includes('database'), 30_000, 'another voter');
    expect([2, 3, 4].map(roles).every((text) => text.split(',').includes('database'))).toBe(true);
    const { stderr } = cluster.member(1).incus(['project', 'list']);
    expect(stderr).toContain("the disk that holds this member's database is full");
    expect(cluster.refused(1, 'project', 'create', 'mine')).toContain("the disk that holds this member's database is full");
    expect(figure(1, 'incus_database_disk_full')).toBe('1');
    expect(Number(figure(1, 'incus_database_disk_avail_bytes'))).toBe(0);
    expect(figure(2, 'incus_database_disk_full')).toBe('0');
    // Of the alert about a database that is behind.
    expect(Number(figure(1, 'incus_raft_apply_lag_entries'))).toBeGreaterThan(0);
    free();
    await eventually(() => shown(1, 'm').includes('Fully operational'), 30_000, 'room to be noticed');
    cluster.ok(1, 'project', 'create', 'mine');
    expect(figure(1, 'incus_database_disk_full')).toBe('0');
  }, 180_000);
});
