import { appendFileSync, cpSync, existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { type Manifest, STATE_VERSION, StateDirectory } from './state-directory.js';

const KEY = Buffer.alloc(32, 1);
const MANIFEST: Manifest = { version: STATE_VERSION, terms: { UUID: 'a' }, mounts: ['/data'], archived: [] };
const [CORE, PAGES] = ['images/core-1.img', 'images/pages-1.img'];

let volume: string;
let state: StateDirectory;

beforeEach(async () => {
  volume = mkdtempSync(join(tmpdir(), 'incus-ts-state-'));
  state = new StateDirectory(join(volume, 'state'), KEY);
  await state.create();
  for (const name of [CORE, PAGES, 'hosts']) writeFileSync(state.file(name), 'saved');
  await state.seal(MANIFEST);
});
afterEach(() => rmSync(volume, { recursive: true }));

/** The link leads to the same content. */
function replaceByLink(name: string): void {
  renameSync(state.file(name), join(volume, 'moved'));
  symlinkSync(join(volume, 'moved'), state.file(name));
}

test('a sealed state opens at any path, but only with its key', async () => {
  const path = join(volume, 'copy');
  cpSync(state.path, path, { recursive: true });
  expect(await new StateDirectory(path, KEY).open()).toEqual(MANIFEST);
  await expect(new StateDirectory(path, Buffer.alloc(32, 2)).open()).rejects.toThrow('this server has not made it');
});

test.each<[string, () => void]>([
  ['a changed image', () => writeFileSync(state.file(CORE), 'other')],
  ['a changed manifest', () => appendFileSync(state.file('manifest.json'), ' ')],
  ['more pages', () => appendFileSync(state.file(PAGES), 'more')],
  ['a further image', () => writeFileSync(state.file('images/pages-2.img'), '')],
  ['a further directory', () => mkdirSync(state.file('more'))],
  ['a renamed image', () => renameSync(state.file(CORE), state.file('images/core-2.img'))],
  ['a missing file', () => rmSync(state.file('hosts'))],
  ['no seal', () => rmSync(state.file('seal'))],
  ['an empty seal', () => writeFileSync(state.file('seal'), '')],
  ['no directory', () => rmSync(state.path, { recursive: true })],
  ...['', 'images', 'seal', CORE, PAGES].map((name): [string, () => void] => [`a link as state/${name}`, () => replaceByLink(name)]),
])('a state with %s is refused', async (_, damage) => {
  damage();
  await expect(state.open()).rejects.toThrow('The saved state is damaged');
});

test('the state of a newer release is refused', async () => {
  await state.seal({ ...MANIFEST, version: STATE_VERSION + 1 });
  await expect(state.open()).rejects.toThrow('A newer release');
});

test('a new state replaces a link, and leaves its target alone', async () => {
  replaceByLink('');
  await state.create();
  expect([existsSync(state.file('seal')), existsSync(join(volume, 'moved/seal'))]).toEqual([false, true]);
});
