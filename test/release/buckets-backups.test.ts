/** Buckets in a backup repository. The tests run in order. */
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync, truncateSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { BackupCommands, PASSWORD, resticPath } from '../fixtures/backup-commands.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { freePort } from '../fixtures/free-port.js';
import { quickRepository } from '../fixtures/restic-repository.js';
import { S3Client, type S3Credentials } from '../fixtures/s3-client.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

jest.setTimeout(300_000);

const folder = mkdtempSync(join(tmpdir(), 'incus-ts-bucket-backups-'));
const url = join(folder, 'r');
const LARGE = randomBytes(5 << 20);
const OPEN_REPOSITORY = `backup repository create r ${url} prune.schedule=@never --password-file -`;
let incus: BackupCommands;
let s3: S3Client;

const textOf = async (path: string): Promise<string> => String((await s3.ask('GET', path)).body);
const idsOf = (name: string): string[] => incus.backups('r', name).map(({ id }) => id);

beforeAll(async () => {
  incus = new BackupCommands(await TestDaemon.start({ name: 'bucket-backups' }));
  const port = await freePort();
  incus.ok(`config set core.storage_buckets_address=127.0.0.1:${port}`);
  incus.ok('storage create default dir');
  await quickRepository(url, PASSWORD);
  incus.ok(OPEN_REPOSITORY);
  incus.ok('storage bucket create default photos backups.repository=r backups.keep=1');
  s3 = new S3Client(port, JSON.parse(incus.ok('query /1.0/storage-pools/default/buckets/photos/keys/admin')) as S3Credentials);
  await s3.ask('PUT', '/photos/a/large', LARGE);
  await s3.ask('PUT', '/photos/note', '123456789', { 'x-amz-checksum-crc32': 'y/Q5Jg==', 'content-type': 'text/plain' });
});

afterAll(async () => {
  await incus.daemon.discard();
  rmSync(folder, { recursive: true });
});

test('a restored bucket has its objects, metadata, checksums and keys, and room for them', async () => {
  incus.ok('storage bucket set default photos size=1MiB');
  expect(incus.ok('backup create r --bucket default/photos')).toContain('of bucket "default/photos" created');
  expect(incus.ok('backup list r --bucket default/photos -f csv -c nt')).toBe('default/photos,bucket\n');
  expect(incus.refused('backup restore r --bucket default/photos')).toContain('already exists');
  expect(incus.refused('backup restore r --bucket default/photos --in-place')).toContain('cannot be restored in place');
  incus.ok('backup restore r --bucket default/photos again');
  expect((await s3.ask('GET', '/again/a/large')).body.equals(LARGE)).toBe(true);
  const { headers } = await s3.ask('HEAD', '/again/note', '', { 'x-amz-checksum-mode': 'ENABLED' });
  expect(headers).toMatchObject({ 'content-type': 'text/plain', 'x-amz-checksum-crc32': 'y/Q5Jg==' });
  expect(incus.ok('storage bucket get default again size')).toBe('6MiB\n');
  incus.ok('storage bucket unset default photos size');
});

test('restic alone gives a file that an import accepts', async () => {
  const file = join(folder, 'export.tar');
  const args = ['--no-cache', '-r', url, 'dump', 'latest', '/bucket.tar', '--target', file];
  execFileSync(await resticPath(), args, { env: { RESTIC_PASSWORD: PASSWORD } });
  incus.ok(`storage bucket import default ${file} imported`);
  expect(await textOf('/imported/note')).toBe('123456789');
  incus.ok('storage bucket delete default imported');
});

test('a damaged object fails the backup and stores nothing, and after its repair the schedule and the prune work', async () => {
  const before = idsOf('photos');
  truncateSync(join(incus.daemon.dir, 'storage-pools/default/buckets/default_photos/data/note'), 1);
  expect(incus.refused('backup create r --bucket default/photos')).toContain('"note" is damaged');
  expect(idsOf('photos')).toEqual(before);

  await s3.ask('PUT', '/photos/note', 'repaired');
  incus.ok('storage bucket set default photos backups.schedule=@daily');
  expect(incus.daemon.incus(['cluster', 'health'], { client: 'ours' }).stdout).toContain('--bucket=default/photos');
  incus.ok(
    'admin sql global',
    "UPDATE backup_jobs SET covered_until = '2020-01-01T00:00:00Z', failed_at = NULL, error = '' WHERE kind = 'bucket'",
  );
  await incus.daemon.stop();
  await incus.daemon.launch();
  await until(() => incus.job('photos')?.status === 'succeeded', 60_000, 'the scheduled backup', SLOW_POLL_MS);
  incus.ok('backup prune r');
  expect(incus.backups('r', 'photos')).toEqual([
    expect.objectContaining({ id: expect.not.stringMatching(before.join()), owner: expect.anything() }),
  ]);
});

test('a restricted project cannot name the repository', () => {
  incus.ok('project create tenant -c restricted=true');
  expect(incus.refused('storage bucket create default theirs backups.repository=r --project tenant')).toContain('backups.repository');
});

test('a new server gets the bucket back with its latest settings and its series, and names one without a backup', async () => {
  incus.ok('storage bucket set default photos user.set=later');
  incus.ok('backup create r --server');
  await incus.daemon.discard();

  incus = new BackupCommands(await TestDaemon.start({ name: 'bucket-heir' }));
  incus.ok(OPEN_REPOSITORY);
  incus.ok('backup recover server r');
  await incus.daemon.stop();
  await incus.daemon.launch();
  expect(incus.refused('backup recover data')).toMatch(/no backup.*\n {2}bucket default\/default\/again\n/);
  expect([await textOf('/photos/note'), incus.ok('storage bucket get default photos user.set')]).toEqual(['repaired', 'later\n']);
  expect(incus.backups('r', 'photos')).toMatchObject([{ owner: { name: 'photos' } }]);
});
