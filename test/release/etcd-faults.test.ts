import { cpSync, rmSync, writeFileSync } from 'node:fs';
import { afterEach, expect, test } from '@jest/globals';
import { deleteLog } from '@incus/cluster/etcd/delete-log.js';
import { EtcdFolder } from '@incus/cluster/etcd/etcd-folder.js';
import { connectEtcd } from '@incus/cluster/etcd/grpc-etcd.js';
import { ETCD_TUNING } from '@incus/cluster/etcd/tuning.js';
import { EtcdGroup, type EtcdGroupOptions, type EtcdMember } from '../engines/etcd-engine.js';
import { commandOf, RecordingSink } from '../engines/recording-sink.js';
import { agreement, write } from '../engines/replicated-log.suite.js';
import { type EtcdOptions, TestEtcd } from '../fixtures/etcd.js';
import { until } from '../fixtures/until.js';

/** Claim: the etcd engine survives, or names, what can go wrong with etcd itself. Method: a real etcd for each test. */
const PATIENCE_MS = 10_000;

let etcd: TestEtcd;
let group: EtcdGroup;
afterEach(async () => {
  try {
    await group.close();
  } finally {
    etcd.dispose();
  }
  expect(group.members.flatMap(({ sink }) => sink.broken)).toEqual([]);
});

async function start(options: EtcdOptions & EtcdGroupOptions = {}): Promise<[EtcdMember, EtcdMember]> {
  etcd = await TestEtcd.start(options);
  group = await EtcdGroup.open(etcd, { voters: 2, ...options });
  return group.members as [EtcdMember, EtcdMember];
}

const reports = ({ log }: EtcdMember, text: string): Promise<void> =>
  until(() => log.status().external?.problem?.includes(text) === true, PATIENCE_MS, `the problem "${text}"`);
const revision = (): number => (JSON.parse(etcd.ctl('get', 'x', '-w', 'json')) as { header: { revision: number } }).header.revision;

test('a command of 8 MiB passes the default request limit of etcd', async () => {
  const [one] = await start({ tuning: ETCD_TUNING });
  await write(one, 'x'.repeat(8 * 1024 * 1024));
  await agreement(group.members);
});

test('members continue on the next endpoint when a server of etcd dies', async () => {
  const [one, two] = await start({ servers: 3 });
  for (const at of [0, 1]) {
    await etcd.kill(at);
    await write(one, `without server ${at}`);
    await until(() => two.log.readBarrier(), PATIENCE_MS, 'a barrier');
    expect(two.sink.texts).toContain(`without server ${at}`);
    await etcd.launch();
  }
});

test('a member catches up although the history that it missed was compacted', async () => {
  const [one, two] = await start();
  await group.restart(two.id, async () => {
    for (let at = 0; at < 5; at++) await write(one, `missed ${at}`);
    etcd.ctl('compact', String(revision()));
  });
  await agreement(group.members);
  expect(two.sink.installed).toBe(0);
});

test.each([false, true])('snapshots bound the keys and spare those of others; history is compacted: %s', async (compactsHistory) => {
  const [one] = await start({ compactsHistory });
  const foreign = [`${group.prefix}-other/log/x`, `${group.prefix}0`, group.prefix];
  for (const key of foreign) etcd.ctl('put', key, 'theirs');
  const early = revision();
  for (let at = 0; at < 30; at++) await write(one, `${at} ${'x'.repeat(70_000)}`);
  const count = (directory: string): number => etcd.keys(`${group.prefix}/${directory}/`).length;
  await until(() => count('log') <= 3 && count('blobs') <= 5, PATIENCE_MS, 'a short log');
  expect(etcd.keys('').filter((key) => !key.startsWith(`${group.prefix}/`))).toEqual(foreign.toSorted());
  const readHistory = (): string => etcd.ctl('get', group.prefix, `--rev=${early}`);
  if (compactsHistory) expect(readHistory).toThrow('compacted');
  else expect(readHistory()).toContain('theirs');
});

test('over the quota reads work and changes name the remedy, until the alarm is disarmed', async () => {
  const [one, two] = await start({ flags: ['--quota-backend-bytes=2000000'] });
  await write(one, 'before');
  const fill = (): boolean => {
    try {
      etcd.ctl('put', 'filler', 'x'.repeat(100_000));
      return false;
    } catch (error) {
      return String(error).includes('space exceeded');
    }
  };
  await until(fill, PATIENCE_MS, 'a full etcd');
  expect(await two.log.service.inspect()).toEqual({
    problem: expect.stringContaining('quota'),
    databaseBytes: expect.any(Number),
    quotaBytes: 2_000_000,
  });
  expect(await one.log.propose(commandOf('first'))).not.toBe('accepted');
  await reports(one, 'etcdctl alarm disarm');
  expect(await one.log.propose(commandOf('second'))).toBe('refused');
  await group.restart(two.id);
  await until(() => two.log.readBarrier(), PATIENCE_MS, 'a read after a restart');
  for (const command of [['compact', '--physical', String(revision())], ['defrag'], ['alarm', 'disarm']]) etcd.ctl(...command);
  for (const member of [one, two]) await write(member, `afterwards ${member.id}`);
  await agreement(group.members);
});

test('after a restore, a member that is ahead refuses the log even when it has grown again, and can replace it', async () => {
  const [one, two] = await start();
  await write(two, 'in the backup');
  await two.log.close();
  const restore = etcd.backUp();
  await write(one, 'after the backup');
  await restore();
  await reports(one, 'restore from a backup');
  // This member has seen nothing that etcd lacks, so it cannot tell.
  await group.restart(two.id);
  for (let at = 0; at < 5; at++) await write(two, `other history ${at}`);
  await group.restart(one.id);
  await reports(one, 'restore from a backup');
  expect([await one.log.propose(commandOf('x')), await one.log.readBarrier()]).toEqual(['refused', false]);
  await group.restart(one.id, () => one.folder.set('seed'));
  await write(one, 'recovered');
  await agreement(group.members);
  expect(two.sink.texts).toEqual(['in the backup', 'after the backup', 'recovered']);
});

test('a request to replace the log does nothing while etcd has the whole history', async () => {
  const [one, two] = await start();
  await group.restart(two.id, async () => {
    await write(one, 'newer than the second member');
    two.folder.set('seed');
  });
  await agreement(group.members);
  expect([two.sink.texts, two.folder.has('seed')]).toEqual([['newer than the second member'], false]);
});

/** Restores etcd to a backup that only the first member is ahead of. Both members are stopped. */
async function restoreBehind(one: EtcdMember, two: EtcdMember): Promise<void> {
  await write(two, 'in the backup');
  await two.log.close();
  const restore = etcd.backUp();
  await write(one, 'after the backup');
  await one.log.close();
  await restore();
}

test.each(['lost', 'behind'])('a member whose position is %s still replaces the log when asked to', async (kind) => {
  const [one, two] = await start();
  await restoreBehind(one, two);
  await group.restart(one.id, () => {
    const position = two.folder.readPosition();
    rmSync(one.folder.file('position'));
    if (kind === 'behind' && position !== undefined) one.folder.writePosition(position);
    one.folder.set('seed');
  });
  await group.restart(two.id);
  await write(two, 'recovered');
  expect(two.sink.texts).toEqual(['in the backup', 'after the backup', 'recovered']);
});

test.each(['adopt', 'seed'] as const)('the refusal of a restored log outlasts its compaction, until the mark "%s"', async (mark) => {
  const [one, two] = await start();
  await restoreBehind(one, two);
  await group.restart(one.id);
  await reports(one, 'restore from a backup');
  await group.restart(two.id);
  for (let at = 0; at < 8; at++) await write(two, `${at} ${'x'.repeat(60_000)}`);
  await until(() => two.log.status().first > one.sink.recordedIndex(), PATIENCE_MS, 'a compaction');
  await group.restart(one.id);
  await reports(one, 'restore from a backup');
  await group.restart(one.id, () => one.folder.set(mark));
  await write(one, 'recovered');
  await agreement(group.members);
  expect([one.sink.texts.includes('after the backup'), one.folder.has('diverged')]).toEqual([mark === 'seed', false]);
});

test('the writes of other users of etcd do not count as lag', async () => {
  const [one, two] = await start();
  await write(two, 'before');
  let release = (): void => undefined;
  two.sink.gate = new Promise((resolve) => (release = resolve));
  try {
    for (const text of ['first', 'second']) {
      for (let at = 0; at < 3; at++) etcd.ctl('put', 'theirs', text);
      await write(one, text);
    }
    const { commit, members } = one.log.status();
    expect(members.map(({ match }) => match)).toEqual([commit, commit]);
    await until(() => two.log.status().commit === commit, PATIENCE_MS, 'the watch');
    expect(two.log.status().unapplied).toBe(2);
  } finally {
    release();
  }
});

test('a log with other members is never deleted, and a failed deletion names the prefix', async () => {
  const [one] = await start();
  await deleteLog(one.folder, connectEtcd);
  expect(etcd.keys(group.prefix)).toContain(`${group.prefix}/state/origin`);
  writeFileSync(one.folder.file('ca.crt'), etcd.request.certificate);
  await expect(deleteLog(one.folder, connectEtcd)).rejects.toThrow(`etcdctl del --prefix ${group.prefix}/`);
});

test('a learner takes the lead when no voter is left', async () => {
  const [one, two] = await start();
  await one.log.change({ kind: 'demote', member: two.id });
  await group.isolate(one.id);
  await until(() => two.log.status().role === 'leader', PATIENCE_MS, 'the learner to lead');
  expect(one.log.status().role).not.toBe('leader');
  await write(two, 'alone');
});

test('a copy of a running member can neither read nor write, and ends', async () => {
  const [one] = await start();
  await write(one, 'before');
  cpSync(one.folder.path, `${one.folder.path}-copy`, { recursive: true });
  const copy = group.logIn(new EtcdFolder(`${one.folder.path}-copy`));
  await copy.start(new RecordingSink());
  expect([await copy.propose(commandOf('x')), await copy.readBarrier()]).toEqual(['refused', false]);
  await until(() => group.faults.length > 0, PATIENCE_MS, 'the copy to give up');
  expect(group.faults.splice(0)).toEqual([expect.stringContaining('A different server')]);
  await copy.close();
  await write(one, 'afterwards');
});
