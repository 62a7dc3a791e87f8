import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import type { StorageVolume, StorageVolumeSnapshot } from '@incus/api/storage/storage-volume.js';
import { Fault } from '@incus/base/fault.js';
import { type Answer, DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

let slice: DaemonSlice;
let address = '';
let certificate = '';
beforeAll(async () => {
  slice = await DaemonSlice.start();
  for (const name of ['pool', 'other']) await slice.ok('POST', '/1.0/storage-pools', { name, driver: 'dir' });
  address = await slice.listen();
  certificate = ((await slice.ok('GET', '/1.0')) as { environment: { certificate: string } }).environment.certificate;
});
afterAll(() => slice.dispose());

const base = (pool: string): string => `/1.0/storage-pools/${pool}/volumes/custom`;
const place = (pool: string, ...path: string[]): string => join(slice.dir, 'storage-pools', pool, ...path);
const note = (pool: string, key: string): string => readFileSync(place(pool, key, 'note'), 'utf8');
const known = async (pool: string): Promise<string[]> =>
  ((await slice.ok('GET', `${base(pool)}?recursion=1`)) as StorageVolume[]).map(({ name }) => name);
const urlOf = (answer: Answer): string => `https://${address}${answer.operation}`;
const secretsOf = (answer: Answer): Record<string, string> => (answer.metadata as { metadata: Record<string, string> }).metadata;

/** The source is asked first and dialled by the target. @returns the errors of both */
async function pull(post: object, path = `${base('pool')}/v`, source: object = {}): Promise<string[]> {
  const sending = await slice.ask('POST', path, { name: 'v', migration: true, ...source });
  expect(sending.status).toBe(202);
  const from = { type: 'migration', mode: 'pull', operation: urlOf(sending), secrets: secretsOf(sending), certificate };
  const receiving = await slice.ask('POST', base('other'), {
    name: 'w',
    ...post,
    source: { ...from, ...('source' in post ? (post.source as object) : {}) },
  });
  if (receiving.status !== 202) {
    await slice.ask('DELETE', sending.operation);
    return [receiving.error];
  }
  return Promise.all([slice.outcome(receiving), slice.outcome(sending)]);
}

beforeEach(async () => {
  await slice.ok('POST', base('pool'), { name: 'v', config: { 'user.a': 's0' } });
  writeFileSync(place('pool', 'custom', 'default_v', 'note'), 'first');
  expect(await slice.outcome(await slice.ask('POST', `${base('pool')}/v/snapshots`, { name: 's0' }))).toBe('');
  await slice.ok('PATCH', `${base('pool')}/v`, { config: { 'user.a': 'now' } });
  writeFileSync(place('pool', 'custom', 'default_v', 'note'), 'second');
});
afterEach(async () => {
  for (const pool of ['pool', 'other'])
    for (const name of (await known(pool)).filter((one) => !one.includes('/'))) await slice.ok('DELETE', `${base(pool)}/${name}`);
  expect([readdirSync(place('other', 'custom')), slice.local.journal.list()]).toEqual([[], []]);
});

describe('a volume that comes from another server', () => {
  test('is pulled with its snapshots', async () => {
    expect(await pull({ config: { 'user.a': 'now' } })).toEqual(['', '']);
    expect(await known('other')).toEqual(['w', 'w/s0']);
    expect([note('other', 'custom/default_w'), note('other', 'custom-snapshots/default_w/s0')]).toEqual(['second', 'first']);
    const sent: StorageVolumeSnapshot = await slice.ok('GET', `${base('pool')}/v/snapshots/s0`);
    const got: StorageVolumeSnapshot = await slice.ok('GET', `${base('other')}/w/snapshots/s0`);
    expect([got.config, Date.parse(got.created_at)]).toEqual([sent.config, Date.parse(sent.created_at)]);
  });

  test('is pulled without its snapshots, or from one snapshot', async () => {
    expect(await pull({ source: { volume_only: true } }, undefined, { volume_only: true })).toEqual(['', '']);
    expect(await known('other')).toEqual(['w']);
    expect(await pull({ name: 'x' }, `${base('pool')}/v/snapshots/s0`)).toEqual(['', '']);
    expect(note('other', 'custom/default_x')).toBe('first');
  });

  test('does not bring its arguments for mkfs', async () => {
    expect(await pull({ config: { 'user.a': 'now', 'block.create_options': '-m 1' } })).toEqual(['', '']);
    expect((await slice.ok<StorageVolume>('GET', `${base('other')}/w`)).config).toEqual({ 'user.a': 'now' });
  });

  test('is pushed', async () => {
    const receiving = await slice.ask('POST', base('other'), { name: 'w', source: { type: 'migration', mode: 'push' } });
    const target = { operation: urlOf(receiving), secrets: secretsOf(receiving), certificate };
    const sending = await slice.ask('POST', `${base('pool')}/v`, { name: 'v', migration: true, target });
    expect(await Promise.all([slice.outcome(receiving), slice.outcome(sending)])).toEqual(['', '']);
    expect(await known('other')).toEqual(['w', 'w/s0']);
  });

  test('is refreshed', async () => {
    expect(await pull({})).toEqual(['', '']);
    writeFileSync(place('pool', 'custom', 'default_v', 'note'), 'third');
    expect(await slice.outcome(await slice.ask('DELETE', `${base('pool')}/v/snapshots/s0`))).toBe('');
    expect(await slice.outcome(await slice.ask('POST', `${base('pool')}/v/snapshots`, { name: 's1' }))).toBe('');
    expect(await pull({})).toEqual(['Volume by that name already exists']);
    expect(await pull({ source: { refresh: true } })).toEqual(['', '']);
    expect([await known('other'), note('other', 'custom/default_w')]).toEqual([['w', 'w/s1'], 'third']);
  });

  test('keeps its content and all its snapshots when a refresh fails', async () => {
    await slice.ok('POST', base('other'), { name: 'w' });
    writeFileSync(place('other', 'custom', 'default_w', 'note'), 'own');
    for (const name of ['s0', 'extra'])
      expect(await slice.outcome(await slice.ask('POST', `${base('other')}/w/snapshots`, { name }))).toBe('');
    slice.pools.failNext('receiveOver', new Fault('internal', 'disk full'));
    expect((await pull({ source: { refresh: true } }))[0]).toContain('disk full');
    expect((await known('other')).sort()).toEqual(['w', 'w/extra', 'w/s0']);
    const notes = ['custom/default_w', 'custom-snapshots/default_w/s0', 'custom-snapshots/default_w/extra'].map((key) =>
      note('other', key),
    );
    expect(notes).toEqual(['own', 'own', 'own']);

    expect(await pull({ source: { refresh: true } })).toEqual(['', '']);
    expect(readdirSync(place('other', 'custom-snapshots', 'default_w'))).toEqual(['s0']);
    expect(note('other', 'custom-snapshots/default_w/s0')).toBe('first');
  });

  test('keeps the size of its disk, whatever size was requested', async () => {
    await slice.ok('POST', base('pool'), { name: 'disk', content_type: 'block', config: { size: '1000000' } });
    const wish = { content_type: 'block', config: { size: '5MiB' } };
    expect(await pull(wish, `${base('pool')}/disk`)).toEqual(['', '']);
    const got: StorageVolume = await slice.ok('GET', `${base('other')}/w`);
    expect([got.content_type, got.config, statSync(place('other', 'custom', 'default_w', 'root.img')).size]).toEqual([
      'block',
      { size: '1007616' },
      1007616,
    ]);
  });

  test('leaves nothing when it does not arrive', async () => {
    slice.pools.failNext('receiveOver', new Fault('internal', 'disk full'));
    const [target, source] = await pull({});
    expect([target, source]).toEqual(['Error transferring storage volume: disk full', expect.stringContaining('disk full')]);
    expect([await known('other'), existsSync(place('other', 'custom', 'default_w'))]).toEqual([[], false]);
    slice.pools.failNext('sendOver', new Fault('internal', 'gone'));
    const [again] = await pull({});
    expect(again).toContain('gone');
    expect(await known('other')).toEqual([]);
  });

  test.each([
    [{ source: { certificate: 'x' } }, 'Failed PEM decoding certificate'],
    [{ source: { secrets: {} } }, 'secret missing'],
    [{ source: { operation: 'https://127.0.0.1/else' } }, 'operation URL'],
    [{ source: { mode: 'odd' } }, "Mode 'odd' not implemented"],
    [{ content_type: 'block' }, 'No matching migration types'],
    [{ config: { odd: 'x' } }, 'Invalid option'],
  ])('is refused %j', async (post, error) => {
    const [said] = await pull(post);
    expect(said).toContain(error);
  });
});
