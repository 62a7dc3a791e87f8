/** A cluster backs up to a real S3 server while things fail. After each fault, all that is listed can be restored. The tests run in order. */
import { randomBytes } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { BackupCommands, resticPath, stockRestic } from '../fixtures/backup-commands.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { hasS3Server, S3Server } from '../fixtures/s3-server.js';
import { describeIf } from '../fixtures/skip.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

jest.setTimeout(600_000);

const MIB = 1024 ** 2;
const soon = (condition: () => boolean | Promise<boolean>, what: string): Promise<void> => until(condition, 200_000, what, SLOW_POLL_MS);

describeIf(hasS3Server(), 'needs Garage')('backups to S3', () => {
  const folder = mkdtempSync(join(tmpdir(), 'incus-ts-backup-faults-'));
  const secrets = join(folder, 'secrets');
  let s3: S3Server;
  let cluster: FakeCluster;
  let restic: ReturnType<typeof stockRestic>;
  const on = (index: number): BackupCommands => new BackupCommands(cluster.member(index));
  const background = (index: number, line: string): Promise<number> => cluster.member(index).incusInBackground(line.split(' '));
  const count = (name: string): number => on(3).backups('offsite', name).length;
  const dataOf = (index: number, name: string): string => join(cluster.member(index).dir, 'containers', name, 'rootfs/data');
  const change = (index: number, name: string, mebibytes: number): void => writeFileSync(dataOf(index, name), randomBytes(mebibytes * MIB));
  const isLocked = async (): Promise<boolean> => (await s3.keys('one/locks/')).length > 0;
  const limit = (rate: string): string => on(1).ok(`backup repository set offsite limits.upload=${rate}`);

  beforeAll(async () => {
    [s3, cluster] = await Promise.all([S3Server.start(), FakeCluster.startReal('backup-faults', 3)]);
    restic = stockRestic(await resticPath(), s3.repositoryUrl('one'), s3.secrets);
    const lines = Object.entries(s3.secrets).map(([name, value]) => `${name}=${value}\n`);
    writeFileSync(secrets, lines.join(''));
    on(1).ok('storage create pool dir');
    on(1).ok('profile device add default root disk path=/ pool=pool');
    on(1).ok('image import --alias bb', (await busyboxImage(join(folder, 'image'))).metadataPath);
    for (const index of [1, 2]) on(1).ok(`launch bb c${index} --target m${index}`);
    on(1).ok(`backup repository create offsite ${s3.repositoryUrl('one')} --password-file - --secrets-file ${secrets}`);
  });

  afterAll(async () => {
    cluster.member(1).incus(['delete', '--force', 'c1', 'c2']);
    await Promise.all([cluster.dispose(), s3.dispose()]);
    rmSync(folder, { recursive: true });
  });

  test('a wrong password and wrong keys are named, and change nothing', () => {
    expect(on(2).refused('backup repository set-secrets offsite --password-file -', 'wrong')).toContain('does not open with this password');
    const said = on(2).refused('backup repository set-secrets offsite --secrets-file -', `AWS_SECRET_ACCESS_KEY=${'0'.repeat(64)}\n`);
    expect(said).toMatch(/Forbidden|Access Denied|signature/i);
    expect(count('')).toBe(0);
  });

  test('two members back up at once, asked through a third, and a second request for an instance waits for the first', async () => {
    limit('2MiB');
    for (const index of [1, 2]) change(index, `c${index}`, 10);
    const both = Promise.all([1, 2].map((index) => background(3, `backup create offsite c${index}`)));
    await soon(() => [1, 2].every((index) => on(3).job(`c${index}`)?.status === 'running'), 'both backups');
    expect(await background(2, 'backup create offsite c1')).toBe(0);
    expect(await both).toEqual([0, 0]);
    expect(
      on(3)
        .backups('offsite')
        .map(({ name, location }) => `${name} ${location}`)
        .sort(),
    ).toEqual(['c1 m1', 'c1 m1', 'c2 m2']);
  });

  test('a prune waits for a backup, and neither fails', async () => {
    change(1, 'c1', 40);
    limit('5MiB');
    const backup = background(1, 'backup create offsite c1');
    await soon(isLocked, 'the lock of the backup');
    expect(await Promise.all([background(2, 'backup prune offsite'), backup])).toEqual([0, 0]);
    expect(count('c1')).toBe(3);
  });

  test('after a kill, the container runs, nothing is listed, and the schedule makes the backup once', async () => {
    const due = new Date(Math.ceil((Date.now() + 15_000) / 60_000) * 60_000);
    on(1).ok('config set c1 backups.repository=offsite', `backups.schedule=${due.getMinutes()} * * * *`);
    change(1, 'c1', 40);
    limit('1MiB');
    const backup = background(1, 'backup create offsite c1');
    await soon(isLocked, 'the lock of the backup');
    await cluster.member(1).crash();
    expect(await backup).toBe(1);
    await soon(() => cluster.member(2).incus(['project', 'set', 'default', 'user.a=b']).status === 0, 'a leader');
    expect(count('c1')).toBe(3);
    on(2).ok('backup repository unset offsite limits.upload');
    await soon(() => Date.now() > due.getTime(), 'the scheduled time');
    await cluster.member(1).launch();
    await soon(() => on(2).job('c1')?.status === 'succeeded', 'the scheduled backup');
    expect([count('c1'), on(1).ok('list c1 --format csv -c s')]).toEqual([4, 'RUNNING\n']);
    expect(await isLocked()).toBe(false);
  });

  test('a backup that was stored but not recorded is not made again, also after a move', async () => {
    on(1).ok('stop --force c1');
    on(1).ok('move c1 --target m3');
    on(1).missSchedules();
    on(1).ok('admin sql global', "UPDATE backup_jobs SET runner_id = 3 WHERE kind = 'instance' AND covered_until < succeeded_at");
    await soon(() => on(2).job('c1')?.status === 'succeeded', 'the schedule');
    expect([count('c1'), on(2).job('c1')?.location]).toEqual([4, 'm3']);
  });

  test('a repository that is away or full fails the backup, and raises a warning that a success resolves', async () => {
    await s3.kill();
    expect(on(1).refused('backup list offsite')).toMatch(/cannot be read: .*connection refused/);
    expect(on(1).refused('backup create offsite c1')).toContain('connection refused');
    const warnings = (): string => on(1).ok('warning list --format csv');
    await soon(() => warnings().includes('A scheduled backup failed'), 'the warning');
    await s3.launch();
    await s3.limit(MIB);
    change(2, 'c2', 5);
    expect(on(1).refused('backup create offsite c2')).toMatch(/quota|Forbidden/i);
    expect([count('c2'), on(1).ok('list c2 --format csv -c s')]).toEqual([1, 'RUNNING\n']);
    on(1).ok('backup file pull offsite c2 /data', join(folder, 'pulled'));
    await s3.limit(undefined);
    for (const name of ['c1', 'c2']) on(1).ok('backup create offsite', name);
    await soon(() => !warnings().includes('A scheduled backup failed'), 'the end of the warning');
  });

  test.each(['damaged', 'missing'])('a %s pack hides its backups, no new one builds on it, and a repair ends that', async (fault) => {
    const known = await s3.keys('one/data/');
    change(2, 'c2', 3);
    // It leaves a draft with the same data.
    on(2).ok('backup create offsite c2 --full');
    const added = (await s3.keys('one/data/')).filter((key) => !known.includes(key));
    const packs = await Promise.all(added.map(async (key) => ({ key, content: await s3.read(key) })));
    const { key, content } = packs.reduce((a, b) => (a.content.length > b.content.length ? a : b));
    await (fault === 'missing' ? s3.remove(key) : s3.write(key, content.fill(0, MIB, MIB + 10)));
    const before = count('c2');
    expect(on(1).refused('backup verify offsite')).toContain('no longer listed');
    expect(on(1).refused('backup create offsite c2')).toContain('The new backup cannot be read');
    expect(on(1).refused('backup prune offsite')).toContain('is damaged');
    expect(count('c2')).toBe(before - 1);
    change(2, 'c2', 3);
    expect(on(1).ok('backup verify offsite --repair')).toContain('Repaired');
    on(1).ok('backup create offsite c2');
    expect(count('c2')).toBe(before);
    on(1).ok('backup prune offsite');
  });

  test('an empty server restores every listed backup, and stock restic finds no error', async () => {
    expect(restic('check', '--read-data')).toContain('no errors were found');
    const fresh = new BackupCommands(await TestDaemon.start({ name: 'backup-fresh' }));
    try {
      fresh.ok('admin init --auto --storage-backend dir');
      fresh.ok(`backup repository create old ${s3.repositoryUrl('one')} --password-file - --secrets-file ${secrets}`);
      for (const { id, name } of fresh.backups('old')) fresh.ok(`backup restore old ${name} r${id.slice(0, 8)} --id ${id}`);
      fresh.ok('backup restore old c2');
      expect(readFileSync(join(fresh.daemon.dir, 'containers/c2/rootfs/data')).equals(readFileSync(dataOf(2, 'c2')))).toBe(true);
      expect(readdirSync(join(fresh.daemon.dir, 'containers'))).toHaveLength(count('') + 1);
      fresh.ok('start c2');
    } finally {
      await fresh.daemon.dispose();
    }
  });
});
