import {
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, expect, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { DaemonFolders } from '../core/daemon-folders.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.ok('POST', '/1.0/storage-pools', { name: 'pool', driver: 'dir' });
  for (const name of ['a', 'b']) await slice.ok('POST', '/1.0/storage-pools/pool/volumes', { name, type: 'custom' });
});
afterAll(() => slice.dispose());

const at = (...path: string[]): string => join(slice.dir, ...path);
const volume = (name: string, ...path: string[]): string => at('storage-pools', 'pool', 'custom', `default_${name}`, ...path);
const set = (config: Readonly<Record<string, string>>) => slice.ask('PATCH', '/1.0', { config });
const isLink = (path: string): boolean => lstatSync(path).isSymbolicLink();
const notes = (): unknown[] => slice.local.journal.list().filter(({ kind }) => kind === 'clear');
const images = (): string => (isLink(at('images')) ? readlinkSync(at('images')) : 'a folder');

beforeEach(() => writeFileSync(at('images', 'content'), 'of an image'));

test('content moves onto a volume, to a different volume and back', async () => {
  await set({ 'storage.images_volume': 'pool/a', 'storage.backups_volume': '' });
  expect([images(), readdirSync(volume('a')), existsSync(at('images.old'))]).toEqual([volume('a'), ['content'], false]);
  await set({ 'storage.images_volume': 'pool/b' });
  expect([images(), readdirSync(volume('a')), readdirSync(volume('b'))]).toEqual([volume('b'), [], ['content']]);
  expect(readFileSync(at('images', 'content'), 'utf8')).toBe('of an image');
  await set({ 'storage.images_volume': '' });
  expect([images(), readdirSync(volume('b')), readdirSync(at('images'))]).toEqual(['a folder', [], ['content']]);
  expect([notes(), lstatSync(at('images')).mode & 0o777]).toEqual([[], 0o700]);
});

test.each([
  ['foo/bar', 'Unable to load storage pool "foo": Storage pool not found'],
  ['pool/none', 'Failed loading storage volume "pool/none" in "default" project: Storage volume not found'],
  ['pool', 'Invalid syntax for volume, must be <pool>/<volume>'],
  ['pool/a/b', 'Invalid syntax for volume, must be <pool>/<volume>'],
])('%s is refused', async (value, why) => {
  const answer = await set({ 'storage.backups_volume': value });
  expect(answer.error).toBe(`Failed validation of "storage.backups_volume": ${why}`);
  expect(isLink(at('backups'))).toBe(false);
});

test('a volume that holds something or has snapshots is refused', async () => {
  writeFileSync(volume('a', 'mine'), '');
  expect((await set({ 'storage.images_volume': 'pool/a' })).error).toMatch(`Storage volume "pool/a" isn't empty`);
  rmSync(volume('a', 'mine'));
  const snapshots = '/1.0/storage-pools/pool/volumes/custom/a/snapshots';
  await slice.outcome(await slice.ask('POST', snapshots, { name: 's' }));
  expect((await set({ 'storage.images_volume': 'pool/a' })).error).toMatch('Storage volumes for use by Incus itself cannot have snapshots');
  await slice.outcome(await slice.ask('DELETE', `${snapshots}/s`));
  expect((await set({ 'storage.images_volume': 'pool/a', 'storage.backups_volume': 'pool/a' })).error).toMatch(
    'is already used by Incus itself',
  );
});

test('a volume in use is not deleted, renamed or copied', async () => {
  await set({ 'storage.images_volume': 'pool/a' });
  const path = '/1.0/storage-pools/pool/volumes/custom/a';
  expect((await slice.ask('DELETE', path)).error).toBe('The storage volume is still in use');
  expect((await slice.ask('POST', path, { name: 'c' })).error).toBe('Volume is used by Incus itself and cannot be renamed');
  expect((await slice.ask('POST', `${path}/snapshots`, {})).error).toBe('Volumes used by Incus itself cannot have snapshots');
  expect(await slice.ok('GET', path)).toMatchObject({ used_by: ['/1.0#storage.images_volume'] });
  await set({ 'storage.images_volume': '' });
});

test('a change that cannot be stored moves everything back', async () => {
  const update = slice.local.updateConfig.bind(slice.local);
  slice.local.updateConfig = () => {
    throw new Error('disk full');
  };
  expect((await set({ 'storage.images_volume': 'pool/a' })).status).toBe(500);
  slice.local.updateConfig = update;
  expect([images(), readdirSync(at('images')), readdirSync(volume('a'))]).toEqual(['a folder', ['content'], []]);
  expect([notes(), existsSync(at('images.old'))]).toEqual([[], false]);
});

test('a move waits for readers and writers, including nested ones, and later ones wait for the move', async () => {
  const folders = slice.get(DaemonFolders);
  const order: string[] = [];
  let leave: () => void = () => undefined;
  const inside = folders.use('images', async () => {
    await new Promise<void>((resolve) => (leave = resolve));
    await folders.use('images', async () => void order.push('used'));
  });
  let late: Promise<void> | undefined;
  const moved = folders.closed('images', async () => {
    late = folders.use('images', async () => void order.push('late'));
    await new Promise(setImmediate);
    order.push('moved');
  });
  leave();
  await Promise.all([inside, moved]);
  await late;
  expect(order).toEqual(['used', 'moved', 'late']);
});

test('a restart finds the volume again and repairs an interrupted move', async () => {
  // Killed after the link was there, before the configuration was stored.
  await slice.stop();
  renameSync(at('images'), at('images.old'));
  mkdirSync(at('images.new'));
  writeFileSync(volume('a', 'content'), 'copied');
  symlinkSync(volume('a'), at('images'));
  slice = await DaemonSlice.start(slice.dir);
  expect([images(), existsSync(at('images.old')), existsSync(at('images.new'))]).toEqual(['a folder', false, false]);
  rmSync(volume('a', 'content'));

  // Stored, but killed before the old place was emptied.
  await set({ 'storage.backups_volume': 'pool/a' });
  slice.leaveRecord({ pool: 'pool', project: 'default', name: 'b', type: 'custom' }, { kind: 'clear' });
  slice.leaveRecord({ pool: 'pool', project: 'default', name: 'a', type: 'custom' }, { kind: 'clear' });
  writeFileSync(volume('b', 'copy'), '');
  writeFileSync(volume('a', 'kept'), '');
  await slice.stop();
  rmSync(at('backups'));
  slice = await DaemonSlice.start(slice.dir);
  expect([readlinkSync(at('backups')), readdirSync(volume('b')), readdirSync(volume('a')).sort()]).toEqual([
    volume('a'),
    [],
    ['custom', 'instances', 'kept'],
  ]);
  expect(notes()).toEqual([]);
});
