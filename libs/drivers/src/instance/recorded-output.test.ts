import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { CUT_NOTICE, isCut, makeRoom, RECORDED, recordingTo } from './recorded-output.js';

const MIB = Buffer.alloc(1024 ** 2, 'x');
let folder: string;
beforeEach(() => void (folder = mkdtempSync(join(tmpdir(), 'recorded-'))));
afterEach(() => rmSync(folder, { recursive: true }));

const record = (name: string, room: string, mebibytes: number): Promise<void> =>
  pipeline(
    Array.from({ length: mebibytes }, () => MIB),
    recordingTo(join(folder, name), room),
  );
const names = (): string[] => readdirSync(folder).filter((name) => !name.startsWith('.'));

test('a recording ends with a notice at its limit, and one of exactly that size does not', async () => {
  const room = await makeRoom(folder);
  await Promise.all([record('long', room, 20), record('full', room, 16)]);
  expect(statSync(join(folder, 'long')).size).toBe(RECORDED.fileBytes + CUT_NOTICE.length);
  expect([await isCut(join(folder, 'long')), await isCut(join(folder, 'full'))]).toEqual([true, false]);
  await makeRoom(folder);
  expect(names()).toEqual(['full', 'long']);
});

test('simultaneous recordings share the limit of the instance', async () => {
  const room = await makeRoom(folder);
  await Promise.all(['a', 'b', 'c', 'd', 'e', 'f'].map((name) => record(name, room, 16)));
  const texts = names().map((name) => readFileSync(join(folder, name), 'latin1').replace(CUT_NOTICE, ''));
  expect(texts.reduce((sum, { length }) => sum + length, 0)).toBe(RECORDED.instanceBytes);
});

test('the oldest recordings make room for a new command', async () => {
  for (const [age, name] of ['new', 'middle', 'old'].entries()) {
    await record(name, await makeRoom(folder), 15);
    utimesSync(join(folder, name), 100 - age, 100 - age);
  }
  await makeRoom(folder);
  expect(names()).toEqual(['middle', 'new']);
  for (let count = 0; count < RECORDED.files; count++) writeFileSync(join(folder, `empty${count}`), '');
  await makeRoom(folder);
  expect(names()).toHaveLength(RECORDED.files - 2);
  expect(names()).not.toContain('new');
});
