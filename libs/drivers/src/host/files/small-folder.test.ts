import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { removeSmallFolder } from './small-folder.js';

let parent: string;
let folder: string;
beforeEach(() => {
  parent = mkdtempSync(join(tmpdir(), 'incus-ts-small-'));
  folder = join(parent, 'volume');
  mkdirSync(join(folder, 'rootfs'), { recursive: true });
  writeFileSync(join(folder, 'backup.yaml'), 'x');
});
afterEach(() => rmSync(parent, { recursive: true, force: true }));

test('a volume that was never filled goes at once, and links with it, not what they lead to', async () => {
  writeFileSync(join(parent, 'precious'), '');
  symlinkSync(join(parent, 'precious'), join(folder, 'link'));
  expect(await removeSmallFolder(folder)).toBe(true);
  expect(readdirSync(parent)).toEqual(['precious']);
});

test('what holds something is left to others', async () => {
  writeFileSync(join(folder, 'rootfs', 'file'), '');
  expect(await removeSmallFolder(folder)).toBe(false);
  expect(existsSync(join(folder, 'rootfs', 'file'))).toBe(true);
});

test('so is a link in the place of the folder', async () => {
  symlinkSync(folder, join(parent, 'moved'));
  expect(await removeSmallFolder(join(parent, 'moved'))).toBe(false);
  expect(readdirSync(folder).sort()).toEqual(['backup.yaml', 'rootfs']);
});

test('so are large files, many of them, and what is not there', async () => {
  writeFileSync(join(folder, 'disk.img'), '');
  truncateSync(join(folder, 'disk.img'), 2 << 20);
  expect(await removeSmallFolder(folder)).toBe(false);
  expect(readdirSync(folder).sort()).toEqual(['backup.yaml', 'disk.img', 'rootfs']);
  truncateSync(join(folder, 'disk.img'), 0);
  for (let at = 0; at < 10; at++) writeFileSync(join(folder, `${at}`), '');
  expect(await removeSmallFolder(folder)).toBe(false);
  expect(await removeSmallFolder(join(parent, 'nothing'))).toBe(false);
});
