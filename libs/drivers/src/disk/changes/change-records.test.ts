import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { copyFileSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { makeMemoryFolder } from '../../../../../test/fixtures/memory-folder.js';
import { BlockSet } from './block-set.js';
import { ChangeRecords, type MarkOrder } from './change-records.js';
import type { Mark } from './record-files.js';

const BLOCK = 64 * 1024;
const BYTES = 16 * BLOCK;

let folder: string;
let path: string;
let records: ChangeRecords;
let problems: unknown[];
/** The dirty blocks by bitmap, as the running QEMU has them. */
let qemu: Map<string, number[]>;

const restartDaemon = (): ChangeRecords => (records = new ChangeRecords(join(folder, 'records'), (error) => problems.push(error)));
beforeEach(() => {
  folder = makeMemoryFolder('incus-ts-changes-');
  path = join(folder, 'disk');
  writeFileSync(path, Buffer.alloc(BYTES));
  [problems, qemu] = [[], new Map()];
  restartDaemon();
});
afterEach(() => rmSync(folder, { recursive: true }));

const order = (mark: string, since?: string, reader = 'backup'): MarkOrder => ({ key: '1', reader, mark, since });
const touch = (): void => writeFileSync(path, 'x', { flag: 'r+' });
function guestWrites(block: number): void {
  touch();
  for (const blocks of qemu.values()) blocks.push(block);
}
async function start(): Promise<void> {
  qemu = new Map((await records.handOver(path)).map((bitmap) => [bitmap, []]));
}
async function stop(whileRead = (): void => undefined): Promise<void> {
  await records.takeBack([...qemu.keys()], async function* (bitmap) {
    for (const block of qemu.get(bitmap) ?? []) yield { start: block * BLOCK, end: (block + 1) * BLOCK };
    whileRead();
  });
  qemu.clear();
}
async function blocksOf(since: Mark | undefined): Promise<number[] | undefined> {
  if (since === undefined) return undefined;
  const blocks: number[] = [];
  for await (const { start, end } of (await BlockSet.unpack(BYTES, since.carried)).ranges())
    for (let at = start; at < end; at += BLOCK) blocks.push(at / BLOCK);
  return [...blocks, ...(qemu.get(since.bitmap) ?? [])];
}
const atRest = async (...args: Parameters<typeof order>): Promise<unknown> => blocksOf(await records.markAtRest(order(...args), path));
async function inUse(...args: Parameters<typeof order>): Promise<unknown> {
  const { since, marks } = await records.markInUse(order(...args), { path, bytes: BYTES, bitmaps: [...qemu.keys()] });
  qemu = new Map(marks.map(({ bitmap }) => [bitmap, qemu.get(bitmap) ?? []]));
  return blocksOf(since);
}

test('changes add up over runs of the VM and restarts of the daemon, for each reader', async () => {
  expect(await atRest('a')).toBeUndefined();
  await start();
  guestWrites(1);
  expect(await inUse('x', undefined, 'replica')).toBeUndefined();
  restartDaemon();
  guestWrites(2);
  await stop();
  restartDaemon();
  await start();
  guestWrites(5);
  expect(await inUse('b', 'a')).toEqual([1, 2, 5]);
  await stop();
  expect(await atRest('y', 'x', 'replica')).toEqual([2, 5]);
  expect(await atRest('c', 'b')).toEqual([]);
});

test('a reader that failed can ask again for its old mark, and only two of its marks are kept', async () => {
  await inUse('a');
  guestWrites(1);
  await inUse('b', 'a');
  guestWrites(2);
  expect(await inUse('c', 'a')).toEqual([1, 2]);
  expect(qemu.size).toBe(2);
  expect(await inUse('d', 'b')).toBeUndefined();
});

test('a name that is used again keeps its earlier instant', async () => {
  await inUse('a');
  guestWrites(1);
  await inUse('a');
  expect(await inUse('b', 'a')).toEqual([1]);
});

function replace(): void {
  copyFileSync(path, `${path}.new`);
  renameSync(`${path}.new`, path);
}
const recordFile = (): string => join(folder, 'records/1');

test.each<[string, () => unknown]>([
  ['a write', touch],
  ['a replacement', replace],
  ['a resize', () => truncateSync(path, 2 * BYTES)],
  ['a crash of the VM', () => start().then(() => qemu.clear())],
  ['a write after the guest has ended', () => start().then(() => stop(touch))],
  [
    'a replacement while the VM runs',
    () =>
      start()
        .then(replace)
        .then(() => stop()),
  ],
  [
    'a second VM',
    () =>
      start()
        .then(() => records.handOver(path))
        .then(() => stop()),
  ],
  ['an announced write', () => records.invalidate(path)],
  ['damage to the record', () => writeFileSync(recordFile(), readFileSync(recordFile(), 'utf8').replace('"marks"', '"marks" '))],
])('the changes are unknown after %s', async (_what, event) => {
  await atRest('a');
  await event();
  restartDaemon();
  await start();
  expect(await inUse('b', 'a')).toBeUndefined();
});

test('a disk at rest that was written to has unknown changes', async () => {
  await atRest('a');
  touch();
  expect(await atRest('b', 'a')).toBeUndefined();
  expect(await atRest('c', 'b')).toEqual([]);
});

test('a record that cannot be written is removed, and the VM starts', async () => {
  await atRest('a');
  mkdirSync(`${recordFile()}.new`);
  await start();
  expect(problems).toHaveLength(1);
  await stop();
  expect(await restartDaemon().keys()).toEqual([]);
});

test('forget returns the bitmaps of one reader, and removes the file with the last reader', async () => {
  await inUse('a');
  await inUse('x', undefined, 'replica');
  const [first, second] = qemu.keys();
  expect(await records.forget('1', 'backup')).toEqual([first]);
  expect(await records.forget('1', 'backup')).toEqual([]);
  expect(await records.forget('1', 'replica')).toEqual([second]);
  expect(readdirSync(join(folder, 'records'))).toEqual([]);
});
