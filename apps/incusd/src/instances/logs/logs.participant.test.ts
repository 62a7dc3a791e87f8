import { existsSync, mkdirSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { InstanceLogs } from './instance-logs.js';

const recording = (digit: number): string => `exec_${String(digit).repeat(36)}.stdout`;

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  for (const name of ['first', 'idle']) await slice.outcome(await slice.ask('POST', '/1.0/instances', { name, source: { type: 'none' } }));
});
afterAll(() => slice.dispose());

/** @returns The directory of that name, which nothing has written to since 1970. */
function record(key: string, file: string): string {
  const folder = join(slice.dir, 'logs', key);
  mkdirSync(join(folder, 'exec-output'), { recursive: true });
  writeFileSync(join(folder, 'exec-output', file), 'secret');
  utimesSync(folder, 1, 1);
  return folder;
}

test('recorded output follows a rename, and replaces what an earlier instance of the new name has left', async () => {
  const former = record('first', recording(1));
  record('second', recording(2));
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances/first', { name: 'second' }))).toBe('');
  expect(await slice.ok('GET', '/1.0/instances/second/logs/exec-output')).toEqual([expect.stringContaining(recording(1))]);
  expect(existsSync(former)).toBe(false);
});

test("the logs of an instance that no longer exists are deleted, and a different program's directory is not", async () => {
  const folders = [record('idle', recording(1)), record('gone_web', recording(1)), join(slice.dir, 'logs', 'foreign')];
  mkdirSync(folders[2] ?? '');
  utimesSync(folders[2] ?? '', 1, 1);
  await slice.get(InstanceLogs).removeOrphans();
  expect(folders.map((folder) => existsSync(folder))).toEqual([true, false, true]);
});
