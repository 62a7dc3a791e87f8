import { mkdirSync, readdirSync, rmSync, statSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { pino } from 'pino';
import { makeMemoryFolder } from '../../../../../../test/fixtures/memory-folder.js';
import { type FileOptions, HistoryFiles } from './history-files.js';
import { confirmed } from '../../../../../../test/fixtures/confirmed-time.js';

let directory: string;
let logged: string[];
beforeEach(() => {
  directory = makeMemoryFolder('incus-ts-history-');
  logged = [];
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

const open = (options: Partial<FileOptions> = {}): HistoryFiles =>
  new HistoryFiles({
    ...{
      directory,
      carriedOver: () => [],
      retention: () => ({ nowMs: confirmed(0), keptMs: 0 }),
      limits: { fileBytes: 100, totalBytes: 400, files: 6 },
    },
    log: pino({}, { write: (line) => void logged.push(line) }),
    ...options,
  });

async function linesOf(files: HistoryFiles): Promise<string[]> {
  const lines: string[] = [];
  for await (const file of files.newestFirst()) lines.unshift(...(await file.read()).toString().split('\n').filter(Boolean));
  return lines;
}

test('the oldest files go when the size is reached, and carried lines stay', async () => {
  const files = open({ carriedOver: () => ['running'] });
  for (let at = 0; at < 200; at++) files.append(`line ${at}`);
  await files.drain();
  expect(readdirSync(directory).reduce((sum, name) => sum + statSync(join(directory, name)).size, 0)).toBeLessThanOrEqual(420);
  expect(await linesOf(files)).toEqual(expect.arrayContaining(['running', 'line 180', 'line 199']));
});

test('many restarts leave a bounded number of files, and expired ones go with the next line', async () => {
  for (let at = 0; at < 10; at++) {
    const files = open({ retention: () => ({ nowMs: confirmed(6000), keptMs: 1000 }) });
    if (at === 9) utimesSync(join(directory, '5.log'), 1, 1);
    files.append(`run ${at}`);
    await files.drain();
  }
  expect(await linesOf(open())).toEqual(['run 5', 'run 6', 'run 7', 'run 8', 'run 9']);
});

test('lines wait in memory while the disk is full, with one warning, and are written later', async () => {
  const files = open();
  files.append('first');
  await files.drain();
  rmSync(join(directory, '1.log'));
  symlinkSync('/dev/full', join(directory, '1.log'));
  files.append('second');
  files.append('third');
  expect(await linesOf(files)).toEqual(['second', 'third']);
  expect(logged).toEqual([expect.stringContaining('ENOSPC')]);
  rmSync(join(directory, '1.log'));
  await files.drain();
  expect(await linesOf(open())).toEqual(['second', 'third']);
});

test('foreign entries of the directory are ignored', async () => {
  mkdirSync(join(directory, '7.log'));
  writeFileSync(join(directory, 'notes'), 'mine');
  const files = open();
  files.append('line');
  await files.drain();
  expect(await linesOf(files)).toEqual(['line']);
});
