import { mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import type { UsageRange } from '@incus/api/host/usage.js';
import { FILE_BYTES, RINGS, ROW_BYTES, type Sample } from './round-robin.js';
import { historyKeyOf, UsageStore } from './usage-store.js';

const [HOUR_MS, DAY_MS] = [3_600_000, 86_400_000];
/** The beginning of a step in every ring. */
const START_MS = 20_000 * DAY_MS;

let folder: string;
let store: UsageStore;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'incus-usage-'));
  store = new UsageStore(folder);
});
afterEach(() => rmSync(folder, { recursive: true }));

const file = (): string => join(folder, 'usage', 'key');
const sample = (fromSecond: number, toSecond: number, cpu: number, memory = 1024): Sample => ({
  ...{ fromMs: START_MS + fromSecond * 1000, toMs: START_MS + toSecond * 1000 },
  values: [cpu, memory, Number.NaN, 1, 2, 3, 4],
});
const cpu = async (range: UsageRange, atSecond: number): Promise<(number | null)[]> =>
  (await store.read('key', range, START_MS + atSecond * 1000)).series.cpu;
const measured = (values: readonly (number | null)[]): number[] => values.filter((value) => value !== null);

test('a sample fills the steps that it covers, the same before and after it is written', async () => {
  store.add('key', sample(0, 15, 1));
  store.add('key', sample(15, 30, 3));
  const before = await store.read('key', 'hour', START_MS + 35_000);
  expect(before).toMatchObject({ start: START_MS / 1000 + 40 - 3600, step: 10 });
  expect(before.series.cpu.slice(-5)).toEqual([null, 1, 2, 3, null]);
  expect(Object.values(before.series).map((values) => [values.length, values.at(-2)])).toEqual(
    [3, 1024, null, 1, 2, 3, 4].map((value) => [360, value]),
  );
  await store.flush();
  expect(await new UsageStore(folder).read('key', 'hour', START_MS + 35_000)).toEqual(before);
});

test('the next daemon continues the average of a long step, weighted by time', async () => {
  await store.write('key', [sample(0, 30, 1)]);
  store = new UsageStore(folder);
  store.add('key', sample(100, 110, 5));
  store.add('key', sample(110, 111, Number.NaN));
  for (const range of ['day', 'month', 'year'] as const) expect(measured(await cpu(range, 120))[0]).toBeCloseTo(2, 0);
  await store.flush();
  expect(measured(await cpu('year', 120))[0]).toBeCloseTo(2, 0);
});

test('after two years the file has its fixed size, and each range has only its own time', async () => {
  const day = DAY_MS / 1000;
  for (const year of [0, 365])
    await store.write(
      'key',
      Array.from({ length: 365 }, (_, at) => sample((year + at) * day, (year + at + 1) * day, year + at)),
    );
  expect([statSync(file()).size, FILE_BYTES]).toEqual([54_920, 54_920]);
  expect(await cpu('year', 730 * day - 1)).toEqual(Array.from({ length: 365 }, (_, at) => 365 + at));
  expect(new Set(await cpu('hour', 730 * day - 1))).toEqual(new Set([729]));
  expect(measured(await cpu('month', 761 * day))).toEqual([]);
});

test('a clock that jumps ahead and back loses only the rows that it overwrote', async () => {
  await store.write('key', [sample(0, 30, 1)]);
  const ahead = (1000 * HOUR_MS) / 1000;
  await store.write('key', [sample(ahead, ahead + 10, 9), sample(30, 40, 2)]);
  expect((await cpu('hour', 39)).slice(-4)).toEqual([null, 1, 1, 2]);
  await store.write('key', [sample(10, 20, 3)]);
  expect((await cpu('hour', 39)).slice(-3)).toEqual([2, 1, 2]);
});

test('a damaged row is a gap, and a short or foreign file is written over', async () => {
  await store.write('key', [sample(0, 30, 1)]);
  const bytes = readFileSync(file());
  writeFileSync(file(), bytes.fill(7, ROW_BYTES + 9, ROW_BYTES + 11));
  expect((await cpu('hour', 29)).slice(-3)).toEqual([1, null, 1]);
  truncateSync(file(), ROW_BYTES + 5);
  expect([measured(await cpu('hour', 29)), measured(await cpu('year', 29))]).toEqual([[1], []]);
  writeFileSync(file(), 'x'.repeat(FILE_BYTES));
  await store.write('key', [sample(30, 40, 2)]);
  expect([measured(await cpu('hour', 39)), measured(await cpu('year', 39))]).toEqual([[2], [2]]);
});

test('a file that cannot be written keeps its last hour in memory, and does not stop the others', async () => {
  mkdirSync(file(), { recursive: true });
  for (let second = 0; second < 7200; second += 10) store.add('key', sample(second, second + 10, second < 3600 ? 9 : 1));
  store.add('other', sample(0, 10, 1));
  await expect(store.flush()).rejects.toMatchObject({ code: 'EISDIR' });
  expect(statSync(join(folder, 'usage', 'other')).size).toBeGreaterThan(RINGS.year.firstRow * ROW_BYTES);
  rmSync(file(), { recursive: true });
  await store.flush();
  store = new UsageStore(folder);
  expect(measured(await cpu('day', 7199))).toEqual(Array.from({ length: 12 }, () => 1));
});

test('a removal takes the file and the unwritten samples', async () => {
  await store.write('key', [sample(0, 10, 1)]);
  store.add('key', sample(10, 20, 1));
  await Promise.all([store.remove('key'), store.flush()]);
  expect(await store.keys()).toEqual([]);
});

test('a reused id and an imported creation time each give a different key, which is a plain file name', () => {
  const createdAt = '2026-01-02T03:04:05.678Z';
  const keys = [
    { id: 1, createdAt },
    { id: 2, createdAt },
    { id: 1, createdAt: '../../2026' },
  ].map(historyKeyOf);
  expect(keys).toEqual(['1-20260102030405678', '2-20260102030405678', '1-2026']);
});
