import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync, symlinkSync } from 'node:fs';
import { request } from 'node:http';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import type { StorageVolume, StorageVolumeBackup, StorageVolumeSnapshot } from '@incus/api/storage/storage-volume.js';
import { Fault } from '@incus/base/fault.js';
import type { FakeStep } from '@incus/drivers/storage/fake/fake-steps.js';
import { type Answer, DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { ExportRecovery } from '../exports/export-recovery.js';
import { ExportSweeper } from '../exports/export-sweeper.js';
import { VolumeExportKind } from './volume-export-kind.js';
import { confirmed } from '../../../../../test/fixtures/confirmed-time.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.ok('POST', '/1.0/storage-pools', { name: 'pool', driver: 'dir' });
});
afterAll(() => slice.dispose());

const BASE = '/1.0/storage-pools/pool/volumes/custom';
const place = (...path: string[]): string => join(slice.dir, 'storage-pools', 'pool', ...path);
const folder = (...path: string[]): string => join(slice.dir, 'backups', ...path);
const files = (volume = 'v'): string[] => {
  const path = folder('custom', 'pool', `default_${volume}`);
  return existsSync(path) ? readdirSync(path).sort() : [];
};
const post = async (path: string, body: object): Promise<string> => {
  const answer = await slice.ask('POST', path, body);
  return answer.status === 202 ? slice.outcome(answer) : answer.error;
};
const backup = (body: object = {}, volume = 'v'): Promise<string> =>
  post(`${BASE}/${volume}/backups`, { compression_algorithm: 'none', ...body });
const names = async (volume = 'v'): Promise<string[]> => {
  const backups: StorageVolumeBackup[] = await slice.ok('GET', `${BASE}/${volume}/backups?recursion=1`);
  return backups.map(({ name }) => name);
};
const volumes = async (): Promise<string[]> => ((await slice.ok('GET', `${BASE}?recursion=1`)) as StorageVolume[]).map(({ name }) => name);

/** Uploads a file as a new volume and returns the error of request or operation. */
async function upload(content: Buffer, headers: Readonly<Record<string, string>> = {}): Promise<string> {
  const answer = await new Promise<Answer>((resolve, reject) => {
    const options = { socketPath: join(slice.dir, 'unix.socket'), method: 'POST', path: BASE, agent: false as const };
    const sent = request({ ...options, headers: { 'content-type': 'application/octet-stream', ...headers } }, (response) => {
      const chunks: Buffer[] = [];
      response.on('data', (chunk: Buffer) => chunks.push(chunk));
      response.on('end', () => {
        const read = JSON.parse(Buffer.concat(chunks).toString()) as Answer;
        resolve({ ...read, status: response.statusCode ?? 0, headers: response.headers });
      });
    });
    sent.on('error', reject);
    sent.end(content);
  });
  return answer.status === 202 ? slice.outcome(answer) : answer.error;
}

/** A tar of files that are made for it. */
function archive(entries: Readonly<Record<string, string>>, ...more: readonly string[]): Buffer {
  const scratch = join(slice.dir, 'scratch');
  rmSync(scratch, { recursive: true, force: true });
  for (const [name, content] of Object.entries(entries)) {
    mkdirSync(join(scratch, name, '..'), { recursive: true });
    writeFileSync(join(scratch, name), content);
  }
  return execFileSync('tar', ['--create', '--file=-', `--directory=${scratch}`, ...Object.keys(entries), ...more]);
}

/** Lists of ten references to the one before, each of them ten times as long. */
const repeated = (levels: number): string =>
  Array.from({ length: levels }, (_, level) => `a${level + 1}: &a${level + 1} [${Array(10).fill(`*a${level}`).join(', ')}]\n`).join('');

const index = (more = '', snapshots = ''): string =>
  `name: x\nbackend: dir\npool: pool\n${snapshots}optimized: false\noptimized_header: false\ntype: custom\nconfig:\n  volume:\n    config: {}\n    name: x\n    type: custom\n    content_type: filesystem\n${more}`;

beforeEach(async () => {
  await slice.ok('POST', BASE, { name: 'v', config: { 'user.a': 's0' }, description: 'said' });
  writeFileSync(place('custom', 'default_v', 'note'), 'first');
  expect(await post(`${BASE}/v/snapshots`, { name: 's0', expires_at: '2100-01-01T00:00:00Z' })).toBe('');
  await slice.ok('PATCH', `${BASE}/v`, { config: { 'user.a': 'now' } });
  mkdirSync(place('custom', 'default_v', 'dev'));
  writeFileSync(place('custom', 'default_v', 'dev', 'note'), 'second');
});
afterEach(async () => {
  for (const name of (await volumes()).filter((one) => !one.includes('/'))) await slice.ok('DELETE', `${BASE}/${name}`);
  expect([readdirSync(place('custom')), readdirSync(place('custom-snapshots')), slice.local.journal.list()]).toEqual([[], [], []]);
  expect([files(), readdirSync(folder()).filter((name) => name.startsWith('incus_backup_'))]).toEqual([[], []]);
});

describe('a backup', () => {
  test('is listed, renamed, follows its volume and is deleted', async () => {
    expect(await backup({ expires_at: '2100-01-01T00:00:00Z' })).toBe('');
    expect(await backup()).toBe('');
    expect([await names(), files()]).toEqual([
      ['backup0', 'backup1'],
      ['backup0', 'backup1'],
    ]);
    expect(await slice.ok('GET', `${BASE}/v/backups`)).toEqual([`${BASE}/v/backups/backup0`, `${BASE}/v/backups/backup1`]);
    expect(await post(`${BASE}/v/backups/backup1`, { name: 'b' })).toBe('');
    expect(await post(`${BASE}/v/backups/b`, { name: 'backup0' })).toBe('Backup "backup0" already exists');
    expect((await slice.ask('POST', `${BASE}/v/backups/nope`, { name: 'c' })).error).toBe('Storage volume backup not found');
    await slice.ok('POST', `${BASE}/v`, { name: 'w' });
    expect([await names('w'), files('w'), files('v')]).toEqual([['b', 'backup0'], ['b', 'backup0'], []]);
    expect(await slice.outcome(await slice.ask('DELETE', `${BASE}/w/backups/b`))).toBe('');
    expect([await names('w'), files('w')]).toEqual([['backup0'], ['backup0']]);
    expect(slice.actions()).toContain(`storage-volume-backup-deleted ${BASE}/w/backups/b`);
  });

  test.each([
    [{ name: 'a/b' }, 'Backup names may not contain slashes'],
    [{ compression_algorithm: 'sh -c' }, 'Compression algorithm "sh" isn\'t currently supported'],
  ])('is refused %j', async (body, error) => {
    expect(await backup(body)).toContain(error);
    expect([await names(), files()]).toEqual([[], []]);
  });

  test('that has expired is deleted', async () => {
    expect(await backup({ expires_at: '2020-01-01T00:00:00Z' })).toBe('');
    expect(await backup({ name: 'kept' })).toBe('');
    await slice.get(ExportSweeper).expire(confirmed(Date.now()));
    expect([await names(), files()]).toEqual([['kept'], ['kept']]);
  });

  test('without a file is deleted together with all others like it, in one transaction', async () => {
    for (const name of ['a', 'b', 'kept']) expect(await backup({ name })).toBe('');
    for (const name of ['a', 'b']) rmSync(folder('custom', 'pool', 'default_v', name));
    const commits = await slice.commitsTo('storage_volumes_backups', () =>
      slice.get(ExportRecovery).removeHalfMade([slice.get(VolumeExportKind)]),
    );
    expect([await names(), commits]).toEqual([['kept'], 1]);
  });

  test('whose file cannot be examined stays, and does not stop the sweep of the others', async () => {
    for (const name of ['loop', 'missing']) expect(await backup({ name })).toBe('');
    for (const name of ['loop', 'missing']) rmSync(folder('custom', 'pool', 'default_v', name));
    symlinkSync('loop', folder('custom', 'pool', 'default_v', 'loop'));
    await slice.get(ExportRecovery).removeHalfMade([slice.get(VolumeExportKind)]);
    expect(await names()).toEqual(['loop']);
  });

  test('without a file is deleted at the next start', async () => {
    expect(await backup({ name: 'b' })).toBe('');
    rmSync(folder('custom', 'pool', 'default_v', 'b'));
    await slice.stop();
    slice = await DaemonSlice.start(slice.dir);
    expect(await names()).toEqual([]);
  });
});

describe('an import', () => {
  const exported = async (body: object = {}): Promise<Buffer> => {
    expect(await backup({ name: 'b', ...body })).toBe('');
    return readFileSync(folder('custom', 'pool', 'default_v', 'b'));
  };

  test.each(['none', 'gzip'])('brings back what was exported: %s', async (compression_algorithm) => {
    const content = await exported({ compression_algorithm });
    expect(await upload(content)).toContain('Volume "v" already exists in pool "pool"');
    expect(await upload(content, { 'x-incus-name': 'w' })).toBe('');
    const volume: StorageVolume = await slice.ok('GET', `${BASE}/w`);
    expect(volume).toMatchObject({ config: { 'user.a': 'now' }, description: 'said', content_type: 'filesystem' });
    const snapshot: StorageVolumeSnapshot = await slice.ok('GET', `${BASE}/w/snapshots/s0`);
    expect(snapshot).toMatchObject({ config: { 'user.a': 's0' }, expires_at: '2100-01-01T00:00:00Z' });
    expect(readFileSync(place('custom', 'default_w', 'dev', 'note'), 'utf8')).toBe('second');
    expect(readFileSync(place('custom-snapshots', 'default_w', 's0', 'note'), 'utf8')).toBe('first');
  });

  test('of a disk has its size', async () => {
    await slice.ok('POST', BASE, { name: 'disk', content_type: 'block', config: { size: '1MiB' } });
    writeFileSync(place('custom', 'default_disk', 'root.img'), Buffer.alloc(1024 ** 2, 7));
    expect(await post(`${BASE}/disk/snapshots`, { name: 's' })).toBe('');
    expect(await backup({ name: 'b' }, 'disk')).toBe('');
    const content = readFileSync(folder('custom', 'pool', 'default_disk', 'b'));
    expect(await upload(content, { 'x-incus-name': 'w' })).toBe('');
    expect(readFileSync(place('custom', 'default_w', 'root.img'))).toEqual(Buffer.alloc(1024 ** 2, 7));
    expect(readdirSync(place('custom-snapshots', 'default_w', 's'))).toEqual(['root.img']);
  });

  test('of an ISO keeps the uploaded bytes', async () => {
    expect(await upload(Buffer.alloc(8192, 1), { 'x-incus-type': 'iso', 'x-incus-name': 'i' })).toBe('');
    expect(((await slice.ok('GET', `${BASE}/i`)) as StorageVolume).content_type).toBe('iso');
    expect(readFileSync(place('custom', 'default_i.iso', 'root.img'))).toEqual(Buffer.alloc(8192, 1));
    expect(await backup({ name: 'b' }, 'i')).toBe('');
    expect(readFileSync(folder('custom', 'pool', 'default_i', 'b'))).toEqual(Buffer.alloc(8192, 1));
    expect(await upload(Buffer.alloc(2048, 2), { 'x-incus-type': 'iso', 'x-incus-name': 'short' })).toBe('');
    expect(await backup({ name: 'b' }, 'short')).toBe('');
    expect(readFileSync(folder('custom', 'pool', 'default_short', 'b'))).toEqual(Buffer.alloc(2048, 2));
    expect(await post(`${BASE}/i/snapshots`, {})).toContain('does not support snapshots');
    expect((await slice.ask('PATCH', `${BASE}/i`, { config: { size: '1GiB' } })).error).toBe('Custom ISO volume config cannot be changed');
    expect(await upload(Buffer.alloc(0), { 'x-incus-type': 'iso', 'x-incus-name': 'empty' })).toContain('Size cannot be zero');
  });

  test('of half an archive leaves nothing', async () => {
    writeFileSync(place('custom', 'default_v', 'large'), Buffer.alloc(1024 ** 2, 1));
    const content = await exported();
    for (const part of [0.2, 0.5, 0.9]) {
      const cut = content.subarray(0, Math.floor(content.length * part));
      expect(await upload(cut, { 'x-incus-name': 'w' })).not.toBe('');
    }
    expect(await volumes()).toEqual(['v', 'v/s0']);
    expect(readdirSync(place('custom'))).toEqual(['default_v']);
  });

  test.each<[string, () => Buffer, string]>([
    ['nothing', () => Buffer.alloc(0), 'Unsupported compression'],
    ['no archive', () => Buffer.from('not a backup at all'), ''],
    ['no index', () => archive({ 'backup/volume/f': 'x' }), 'Backup is missing at "backup/index.yaml"'],
    ['an instance', () => archive({ 'backup/index.yaml': 'name: x\ntype: container\n' }), 'not of a custom volume'],
    ['no description', () => archive({ 'backup/index.yaml': 'name: x\ntype: custom\nconfig: {}\n' }), 'Valid volume config not found'],
    ['no tree', () => archive({ 'backup/index.yaml': index() }), 'Backup is missing "backup/volume"'],
    ['a bad name', () => archive({ 'backup/index.yaml': index().replace('name: x', 'name: ../x') }), 'may not contain slashes'],
    [
      'a snapshot that is not described',
      () => archive({ 'backup/index.yaml': index('', 'snapshots: [s]\n') }),
      'snapshot config not found',
    ],
    [
      'a snapshot with a bad name',
      () => archive({ 'backup/index.yaml': index('  volume_snapshots:\n  - name: ..\n', 'snapshots: [..]\n') }),
      'Invalid snapshot name',
    ],
    [
      'a name that points out of it',
      () => archive({ 'backup/index.yaml': index(), 'backup/volume/f': 'x' }, '--transform=s,volume/f,volume/../../f,'),
      'points upwards',
    ],
    [
      'a description full of references',
      () => archive({ 'backup/index.yaml': `a0: &a0 x\n${repeated(9)}name: x\ntype: custom\n` }),
      'aliases repeat more than 16 MiB',
    ],
  ])('of %s is refused', async (_what, content, error) => {
    expect(await upload(content(), { 'x-incus-name': _what === 'a bad name' ? '' : 'w' })).toContain(error);
    expect([await volumes(), readdirSync(place('custom'))]).toEqual([['v', 'v/s0'], ['default_v']]);
  });

  test.each<FakeStep>(['createVolume', 'createSnapshot'])('leaves nothing when %s fails', async (step) => {
    const content = await exported();
    slice.pools.failNext(step, new Fault('internal', 'disk full'));
    expect(await upload(content, { 'x-incus-name': 'w' })).toBe('Create custom volume from backup: disk full');
    expect([await volumes(), readdirSync(place('custom'))]).toEqual([['v', 'v/s0'], ['default_v']]);
  });
});
