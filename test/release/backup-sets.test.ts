/** Series, sets, retention and drills with real containers. The tests run in order. */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { BackupCommands, PASSWORD, resticPath, stockRestic } from '../fixtures/backup-commands.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { quickRepository } from '../fixtures/restic-repository.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

jest.setTimeout(180_000);

const folder = mkdtempSync(join(tmpdir(), 'incus-ts-sets-'));
const url = join(folder, 'r');
let incus: BackupCommands;
let restic: ReturnType<typeof stockRestic>;

const guest = (name: string, script: string): string => incus.ok(`exec ${name} -- sh -ec`, script).trim();
const inPool = (...path: string[]): string => join(incus.daemon.dir, 'storage-pools/default', ...path);
const instances = (): string => incus.ok('list -f csv -c n').trim();
const volumes = (): string[] => incus.ok('storage volume list default type=custom -f csv -c n').split('\n').filter(Boolean).sort();
const write = (text: string): string => guest('db', `for d in /root /data /logs; do echo ${text} >$d/note; done`);
const notes = (name: string): string[] => guest(name, 'cat /root/note /data/note /logs/note').split('\n');
const latest = (name: string): RepositoryBackup => incus.backups('r', name).at(-1)!;
/** Standard output and the warnings. */
function said(line: string): string {
  const { status, stdout, stderr } = incus.daemon.incus(line.split(' '), { client: 'ours' });
  expect({ status, stderr }).toMatchObject({ status: 0 });
  return stdout + stderr;
}

beforeAll(async () => {
  incus = new BackupCommands(await TestDaemon.start({ name: 'backup-sets' }));
  incus.ok('storage create default dir');
  incus.ok('profile device add default root disk path=/ pool=default');
  incus.ok('image import --alias bb', (await busyboxImage(join(folder, 'image'))).metadataPath);
  await quickRepository(url, PASSWORD);
  restic = stockRestic(await resticPath(), url);
  incus.ok(`backup repository create r ${url} prune.schedule=@never --password-file -`);
  incus.ok('init bb first -c backups.repository=r -c backups.keep=1');
  for (const name of ['scratch', 'logs']) incus.ok('storage volume create default', name);
  incus.ok('config device add first data disk pool=default source=scratch path=/data dependent=true');
  incus.ok('config device add first logs disk pool=default source=logs path=/logs');
});

afterAll(async () => {
  incus.daemon.incus(['stop', '--all', '--force']);
  await incus.daemon.dispose();
  rmSync(folder, { recursive: true });
});

test('a renamed instance and volume keep their series, and a new one with the old name begins its own', () => {
  incus.ok('config set first backups.volumes=dependent');
  incus.ok('backup create r first');
  expect(incus.backups('r', 'first')[0]?.left_out).toEqual(['default/logs']);
  incus.ok('rename first db');
  incus.ok('storage volume rename default scratch data');
  incus.ok('config set db backups.volumes=attached backups.keep=100');
  incus.ok('start db');
  write('monday');
  incus.ok('backup create r db');
  incus.ok('init --empty first');
  incus.ok('backup create r first');
  const seriesOf = (name: string): string[] => incus.backups('r', name).map(({ series }) => series);
  const [own = ''] = seriesOf('db');
  expect(seriesOf('db')).toEqual([own, own]);
  expect(new Set(seriesOf('data')).size).toBe(1);
  expect(seriesOf('first').map((series) => series === own)).toEqual([true, false]);
  expect(
    incus
      .backups('r')
      .filter(({ set }) => set === latest('db').set)
      .map(({ created_at: time }) => time),
  ).toEqual(Array(3).fill(latest('db').created_at));
  incus.ok('delete first');
});

test('a restore in place takes the instance and its volumes to the requested time, and keeps the retention', () => {
  const monday = latest('db');
  write('tuesday');
  incus.ok('config set db user.day=tuesday');
  incus.ok('backup create r db');
  expect(incus.refused('backup restore r db --in-place')).toContain('is running');
  incus.ok('stop -f db');
  incus.ok('config set db backups.keep=200');
  incus.ok(`backup restore r db --in-place --at ${monday.created_at} -c user.why=test -d logs,readonly=true`);
  incus.ok('start db');
  expect(notes('db')).toEqual(['monday', 'monday', 'monday']);
  expect(['user.day', 'user.why', 'backups.keep'].map((key) => incus.ok('config get db', key).trim())).toEqual(['', 'test', '200']);
  expect(incus.ok('config device get db logs readonly')).toBe('true\n');
  expect(incus.refused('backup restore r --volume default/logs --in-place')).toContain('used by a running instance');
  incus.ok('stop -f db');
  incus.ok('config device unset db logs readonly');
  incus.ok('backup restore r --volume default/logs --in-place');
  expect(readFileSync(inPool('custom/default_logs/note'), 'utf8')).toBe('tuesday\n');
  expect(readdirSync(inPool('custom')).sort()).toEqual(['default_data', 'default_logs']);
});

test('a deleted instance comes back with its volumes, and an earlier backups.keep does not', () => {
  const [oldest] = incus.backups('r', 'db');
  incus.ok('storage volume set default data backups.keep=250');
  incus.ok('delete db');
  incus.ok('storage volume delete default logs');
  expect(said(`backup restore r first db --id ${oldest?.id}`)).toContain('backups.keep is 200 instead of 1');
  incus.ok('config unset db backups.keep');
  incus.ok('profile set default backups.keep=300');
  incus.ok('delete db');
  incus.ok('profile unset default backups.keep');
  expect(said('backup restore r db')).toContain('backups.keep is 300 instead of 100');
  expect(incus.ok('storage volume get default data backups.keep')).toBe('250\n');
  incus.ok('storage volume unset default data backups.keep');
  incus.ok('start db');
  expect(notes('db')).toEqual(['tuesday', 'tuesday', 'tuesday']);
  expect(incus.backups('r', 'db')).toHaveLength(3);
  incus.ok('backup restore r db beside');
  expect(volumes()).toEqual(['beside-data', 'beside-logs', 'data', 'logs']);
  incus.ok('delete beside');
  incus.ok('storage volume delete default beside-logs');
});

test('a drill boots the set without touching the original, and a failed one is a finding', () => {
  const findings = (): string => incus.ok('query /1.0/x-health');
  incus.ok('config set db healthcheck.interval=200ms', 'healthcheck.command=grep -q good /data/note /logs/note');
  incus.ok('backup create r db');
  write('good');
  expect(incus.refused('backup drill r db')).toContain('is unhealthy: exit status 1');
  expect(findings()).toMatch(/recovery drill of instance \\"db\\".* failed/);
  incus.ok('backup create r db');
  write('later');
  expect(incus.ok('backup drill r db')).toContain('has passed the drill');
  expect(findings()).not.toContain('recovery drill');
  expect([instances(), volumes(), notes('db')[2]]).toEqual(['db', ['data', 'logs'], 'later']);
});

test('after a crash during a drill its copy is deleted, and a schedule that was missed runs the drill', async () => {
  const drill = incus.daemon.incusInBackground(['backup', 'drill', 'r', 'db']);
  await until(() => /trial-\w+,RUNNING/.test(incus.ok('list -f csv -c ns')), 10_000, 'the copy');
  await incus.daemon.crash();
  await incus.daemon.launch();
  expect(await drill).toBe(1);
  await until(() => instances() === 'db' && volumes().length === 2, 10_000, 'the cleanup', SLOW_POLL_MS);
  incus.ok('config set db backups.drill.schedule=@weekly');
  incus.ok(
    'admin sql global',
    `UPDATE backup_jobs SET covered_until = '${new Date(Date.now() - 8 * 86_400_000).toISOString()}' WHERE kind = 'drill'`,
  );
  await incus.daemon.stop();
  await incus.daemon.launch();
  await until(() => incus.ok('backup status -f csv -c tS').includes('drill,SUCCEEDED'), 20_000, 'the scheduled drill', SLOW_POLL_MS);
});

test('a prune removes what its dry run lists, and neither a protected set nor a part of one that stays', () => {
  const [, monday] = incus.backups('r', 'db');
  incus.ok('config set db backups.keep=1');
  incus.ok(`backup protect r ${monday?.id}`);
  expect(incus.refused(`backup delete r ${monday?.id}`)).toContain('is protected');
  expect(incus.refused(`backup delete r ${monday?.volumes?.[0]?.backup}`)).toContain('is part of backup');
  const [before, listed] = [incus.backups('r'), incus.ok('backup prune r --dry-run')];
  incus.ok('backup prune r');
  const left = incus.backups('r');
  expect(left.map(({ id }) => id)).toEqual(before.map(({ id }) => id).filter((id) => !listed.includes(id.slice(0, 8))));
  expect(left.map(({ name }) => name).sort()).toEqual(['data', 'data', 'db', 'db', 'first', 'logs', 'logs']);
  incus.ok(`backup unprotect r ${monday?.id}`);
  incus.ok(`backup delete r ${monday?.id}`);
  incus.ok('backup verify r');
});

test('a verification names a backup that has disappeared, until a repair accepts that', () => {
  const part = latest('db').volumes?.find(({ dependent }) => dependent)?.backup ?? '';
  restic('forget', part);
  writeFileSync(join(url, 'snapshots', 'e'.repeat(64)), '');
  expect(incus.refused('backup verify r')).toContain(`default/default/data: 1 backup is missing from the repository: ${part.slice(0, 8)}`);
  expect(incus.job('data')?.status).toBe('failed');
  expect(incus.refused('backup restore r db again')).toContain('Its backup of this instant is gone');
  incus.ok('backup verify r --repair');
  incus.ok('backup verify r');
  expect(existsSync(join(url, 'snapshots', 'e'.repeat(64)))).toBe(false);
  expect(incus.ok('backup unlock r')).toBe('Locks removed: 0. Locks left: 0\n');
});

test('long paths of a running container come back, and directories that are nested too deeply are named', async () => {
  const inRoot = (name: string, script: string): string =>
    execFileSync('bash', ['--norc', '-ec', script], {
      cwd: inPool('containers', name, 'rootfs/root'),
      env: { PATH: '/usr/bin:/bin' },
      encoding: 'utf8',
    });
  const facts = (name: string): string => inRoot(name, `find . -name leaf -printf '%d %U:%G %m %T@ ' -execdir cat {} +`);
  const name = 'd'.repeat(99);
  incus.ok('launch bb long -c backups.repository=r -c backups.schedule=@yearly');
  inRoot(
    'long',
    `for n in $(seq 60); do mkdir ${name}; cd -P ${name}; done; echo deep >leaf; chown --reference=${inPool('containers/long/rootfs/root')} leaf`,
  );
  const before = facts('long');
  expect(before).toMatch(/^61 .* deep\n$/);
  expect(said('backup create r long')).not.toContain('too long');
  expect(said('backup drill r long')).not.toMatch(/too long|not restored/);
  inRoot('long', 'find . -name leaf -delete');
  incus.ok('stop --force long');
  incus.ok('backup restore r long --in-place');
  incus.ok('start long');
  expect(facts('long')).toBe(before);

  inRoot('long', `find . -name leaf -execdir mkdir -p ${'a/'.repeat(2000)} ';'`);
  expect(incus.refused('backup create r long')).toMatch(/their paths are too long: "\/rootfs\/root\/ddd.*nested too deeply/);
  expect(incus.ok('query /1.0/x-health')).toMatch(/The last backup of instance .{8} is not complete/);
  expect(said('backup drill r long')).toContain('the backup left some out');
  expect(said('backup restore r long deep')).toContain('the backup left some out');
  expect(facts('deep')).toBe(before);

  // The largest pack then belongs to the last archive alone.
  inRoot('long', `find . -name leaf -execdir dd if=/dev/urandom of=large bs=1M count=10 status=none ';'`);
  incus.refused('backup create r long');
  const packs = readdirSync(join(url, 'data'), { recursive: true, encoding: 'utf8' }).map((pack) => join(url, 'data', pack));
  rmSync(packs.sort((a, b) => statSync(b).size - statSync(a).size)[0] ?? '');
  expect(incus.ok('backup verify r --repair')).toContain('It cannot be read');
  expect(incus.backups('r', 'long')).toHaveLength(2);
  incus.ok('delete --force long deep');
  // Node cannot remove such trees.
  await until(() => readdirSync(inPool('.trash')).length === 0, 10_000, 'an empty trash');
});
