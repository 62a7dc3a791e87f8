import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeEach, expect, test } from '@jest/globals';
import { pino } from 'pino';
import { makeMemoryFolder } from '../../../../../test/fixtures/memory-folder.js';
import { FORMAT_FILE, openMemberFormats } from './format-file.js';

const dir = makeMemoryFolder('incus-ts-formats-');
const file = join(dir, FORMAT_FILE);
const open = (): Promise<void> => openMemberFormats({ dir, databases: dir }, pino({ level: 'silent' }));
beforeEach(() => rmSync(file, { force: true }));
afterAll(() => rmSync(dir, { recursive: true }));

test('a directory without the file is recorded as version 1', async () => {
  await open();
  expect(JSON.parse(readFileSync(file, 'utf8'))).toMatchObject({ 'operation-history': 1, 'usage-history': 1 });
});

test('a format that only a newer release knows stays in the file', async () => {
  writeFileSync(file, '{"future":7}');
  await open();
  expect(JSON.parse(readFileSync(file, 'utf8'))).toMatchObject({ future: 7, 'usage-history': 1 });
});

test.each([
  ['{"operation-history":2}', 'has version 2 of the format "operation-history", and this release reads up to version 1'],
  ['{"usage-history":"2"}', 'has an invalid version of the format "usage-history"'],
  ['{"usage-history":0}', 'has an invalid version'],
  ['[]', 'has an invalid formats.json'],
  ['{', 'has an invalid formats.json'],
])('%s is refused and not overwritten', async (text, message) => {
  writeFileSync(file, text);
  await expect(open()).rejects.toThrow(message);
  expect(readFileSync(file, 'utf8')).toBe(text);
});
