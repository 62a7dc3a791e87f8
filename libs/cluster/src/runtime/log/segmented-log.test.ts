import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { makeMemoryFolder } from '../../../../../test/fixtures/memory-folder.js';
import { type LogEntry, memberId, type Membership } from '../../raft/types.js';
import { sampleOf } from '../../../../../test/fixtures/sample.js';
import { writeAll } from './files.js';
import { SegmentedLog, type SegmentedLogOptions } from './segmented-log.js';

const membership: Membership = { voters: [memberId('m1')], learners: [] };
const fresh = { base: { index: 0, term: 0 }, membership };
const entry = (index: number, term = 1, text = `entry ${index}/${term}`): LogEntry => ({
  index,
  term,
  payload: { kind: 'command', command: new TextEncoder().encode(text) },
});
const hardState = (term: number, votedFor?: string) => ({
  term,
  votedFor: votedFor === undefined ? undefined : memberId(votedFor),
  commit: 0,
});
async function says(log: SegmentedLog) {
  const entries: string[] = [];
  for (let next = log.base.index + 1; next <= log.last.index;) {
    const some = await log.read(next, 100);
    for (const one of some) entries.push(`${one.index}/${one.term}`);
    next += some.length;
  }
  return { term: log.hardState.term, votedFor: log.hardState.votedFor, base: log.base.index, entries };
}
type Said = Awaited<ReturnType<typeof says>>;

let folder: string;
beforeEach(() => {
  folder = makeMemoryFolder('incus-ts-log-');
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));
const defaults: SegmentedLogOptions = { salt: 7, segmentBytes: 8192, reserveBytes: 0, retryMs: 1 };
async function openLog(options: Partial<SegmentedLogOptions> = {}): Promise<SegmentedLog> {
  if (segments().length === 0) await SegmentedLog.create(folder, fresh, 7);
  return SegmentedLog.open(folder, { ...defaults, ...options });
}
const segments = (): string[] =>
  readdirSync(folder)
    .filter((name) => name.endsWith('.log'))
    .toSorted();
const only = (): string => join(folder, segments()[0] ?? '');

/** Writes, in batches, and hands back what a recovery has to say after each. */
async function writeStory(options: Partial<SegmentedLogOptions> = {}): Promise<Said[]> {
  const story: Said[] = [];
  const log = await openLog(options);
  const batches = [
    { hardState: hardState(1, 'm1'), append: [entry(1)] },
    { hardState: undefined, append: [entry(2), entry(3)] },
    { hardState: hardState(2), append: [] },
    { hardState: hardState(2, 'm2'), append: [entry(2, 2)] },
    { hardState: undefined, append: [entry(3, 2), entry(4, 2)] },
  ];
  story.push({ term: 0, votedFor: undefined, base: 0, entries: [] });
  for (const batch of batches) {
    await log.persist(batch);
    const before = story.at(-1) ?? { term: 0, votedFor: undefined, base: 0, entries: [] };
    const kept = before.entries.slice(0, (batch.append[0]?.index ?? before.entries.length + 1) - 1);
    story.push({
      ...before,
      ...(batch.hardState === undefined ? {} : { term: batch.hardState.term, votedFor: batch.hardState.votedFor }),
      entries: [...kept, ...batch.append.map((one) => `${one.index}/${one.term}`)],
    });
  }
  await log.close();
  return story;
}

async function reopened(options: Partial<SegmentedLogOptions> = {}): Promise<Said | string> {
  try {
    const log = await SegmentedLog.open(folder, { ...defaults, ...options });
    const said = await says(log);
    await log.close();
    return said;
  } catch (error) {
    return String(error);
  }
}

describe('after a crash', () => {
  test('everything that was persisted is there, replaced ends are gone', async () => {
    const story = await writeStory();
    expect(await reopened()).toEqual(story.at(-1));
    expect(story.at(-1)?.entries).toEqual(['1/1', '2/2', '3/2', '4/2']);
  });

  test('cut off at every byte: what is left is what was written so far, and writing goes on', async () => {
    await writeStory();
    const path = only();
    const whole = readFileSync(path);
    const head = await endOfHead();
    const end = whole.findLastIndex((byte) => byte !== 0) + 1;
    for (const length of sampleOf('lengths', [...Array(end + 4).keys()])) {
      writeFileSync(path, whole.subarray(0, length));
      if (length < head) {
        expect(await reopened()).toMatch(/its beginning is damaged/);
        continue;
      }
      const log = await openLog();
      const before = await says(log);
      expect(before.entries.map((one) => Number(one.split('/')[0]))).toEqual(before.entries.map((_, at) => at + 1));
      await log.persist({ hardState: hardState(9), append: [entry(log.last.index + 1, 9)] });
      const after = await says(log);
      await log.close();
      expect(after).toMatchObject({ term: 9, entries: [...before.entries, `${before.entries.length + 1}/9`] });
      expect(await reopened()).toEqual(after);
      for (const name of readdirSync(folder)) if (join(folder, name) !== path) rmSync(join(folder, name));
    }
  });

  test('a flip of every byte is reported, or cuts off the last batch only: nothing wrong is ever read', async () => {
    const story = await writeStory();
    const path = only();
    const whole = readFileSync(path);
    const end = whole.findLastIndex((byte) => byte !== 0) + 1;
    const outcomes = { reported: 0, cut: 0, unharmed: 0 };
    // A little of the blocks that were given and not yet written, too.
    for (let at = 0; at < end + 40; at++) {
      const bytes = Buffer.from(whole);
      bytes[at] = (bytes[at] ?? 0) ^ (1 << (at % 8));
      writeFileSync(path, bytes);
      const after = await reopened();
      if (typeof after === 'string') {
        expect(after).toMatch(/damaged in 0000000000000001\.log at byte \d+/);
        outcomes.reported++;
      } else if (at >= end) {
        expect(after).toEqual(story.at(-1));
        outcomes.unharmed++;
      } else {
        // Either half of the last batch may be lost with it; all before it is whole.
        expect([story.at(-2)?.entries, ['1/1', '2/2', '3/2']]).toContainEqual(after.entries);
        outcomes.cut++;
      }
    }
    expect(outcomes.reported).toBeGreaterThan(3 * outcomes.cut);
    expect(outcomes.unharmed).toBe(40);
  });

  test('a torn batch does not come back when the log has grown up to it', async () => {
    // Goal: of two entries written in one batch the first is torn, so the second was never acknowledged either.
    // Method: tear it, write another first entry of the same length in its place, and look whether the second follows it.
    const log = await openLog();
    await log.persist({ hardState: hardState(1), append: [entry(1)] });
    await log.persist({ hardState: undefined, append: [entry(2), entry(3)] });
    await log.close();
    const bytes = readFileSync(only());
    const at = bytes.indexOf('entry 2/1');
    bytes[at] = 0;
    writeFileSync(only(), bytes);
    const again = await openLog();
    expect((await says(again)).entries).toEqual(['1/1']);
    await again.persist({ hardState: undefined, append: [entry(2, 1, 'other 2/1')] });
    await again.close();
    expect(await reopened()).toMatchObject({ entries: ['1/1', '2/1'] });
  });

  test('what an entry contains is never taken for a frame', async () => {
    // Goal: a client that stores the bytes of frames must not make a torn tail look like damage, or grow the log.
    // Method: store the frames of a log with another salt, tear the batch behind it.
    const frames = readFileSync((await writeStory(), only()));
    rmSync(only());
    await SegmentedLog.create(folder, fresh, 8);
    const log = await SegmentedLog.open(folder, { ...defaults, salt: 8, segmentBytes: 65536 });
    await log.persist({ hardState: hardState(1), append: [entry(1)] });
    await log.persist({
      hardState: undefined,
      append: [entry(2), { index: 3, term: 1, payload: { kind: 'command', command: new Uint8Array(frames) } }],
    });
    await log.close();
    const bytes = readFileSync(only());
    bytes[bytes.indexOf('entry 2/1')] = 0;
    writeFileSync(only(), bytes);
    expect(await reopened({ salt: 8 })).toMatchObject({ entries: ['1/1'] });
    expect(await reopened({ salt: 7 })).toMatch(/belongs to another member/);
  });

  test('a missing file is noticed', async () => {
    await writeStory({ segmentBytes: 100 });
    const names = segments();
    expect(names.length).toBeGreaterThan(3);
    rmSync(join(folder, names[1] ?? ''));
    expect(await reopened()).toMatch(/a file before it is missing/);
    rmSync(join(folder, names[0] ?? ''));
    expect(await reopened()).toMatch(/a file before it is missing/);
  });

  test('a segment whose creation was interrupted is forgotten', async () => {
    const story = await writeStory({ segmentBytes: 100 });
    writeFileSync(join(folder, 'next'), Buffer.from([0xa7, 0, 9]));
    expect(await reopened()).toEqual(story.at(-1));
  });
});

/** Where the first frame of a log ends. */
async function endOfHead(): Promise<number> {
  const other = makeMemoryFolder('incus-ts-log-');
  try {
    await SegmentedLog.create(other, fresh, 7);
    return readFileSync(join(other, readdirSync(other)[0] ?? '')).length;
  } finally {
    rmSync(other, { recursive: true, force: true });
  }
}

describe('while it runs', () => {
  test('one write serves everybody who waits', async () => {
    let writes = 0;
    const log = await openLog({ write: (...write) => (writes++, writeAll(...write)) });
    writes = 0;
    await Promise.all(Array.from({ length: 64 }, (_, at) => log.persist({ hardState: undefined, append: [entry(at + 1)] })));
    expect(writes).toBeLessThanOrEqual(2);
    await log.close();
    expect(await reopened()).toMatchObject({ entries: Array.from({ length: 64 }, (_, at) => `${at + 1}/1`) });
  });

  test('a failed write is final: it is not asked again', async () => {
    let fails = false;
    const log = await openLog({ write: (...write) => (fails ? Promise.reject(new Error('EIO')) : writeAll(...write)) });
    fails = true;
    await expect(log.persist({ hardState: undefined, append: [entry(1)] })).rejects.toThrow('cannot be written');
    fails = false;
    await expect(log.persist({ hardState: undefined, append: [entry(1)] })).rejects.toThrow('cannot be written');
    await log.close();
  });

  test('entries are read back from wherever they are, up to a number of bytes', async () => {
    const log = await openLog({ segmentBytes: 200 });
    for (let index = 1; index <= 20; index++) await log.persist({ hardState: undefined, append: [entry(index)] });
    expect((await log.read(5, 150)).map((one) => one.index)).toEqual([5, 6, 7]);
    expect((await log.read(20, 1)).map((one) => one.index)).toEqual([20]);
    expect(await log.read(21, 100)).toEqual([]);
    await log.close();
  });

  test('compaction removes whole segments; the rest stands on its own', async () => {
    const log = await openLog({ segmentBytes: 200 });
    for (let index = 1; index <= 20; index++) await log.persist({ hardState: hardState(1, 'm1'), append: [entry(index)] });
    const before = segments().length;
    await log.compact({ index: 15, term: 1 }, membership);
    expect(segments().length).toBeLessThan(before / 2);
    expect(await log.read(15, 100)).toEqual([]);
    await log.close();
    expect(await reopened()).toEqual({ term: 1, votedFor: 'm1', base: 15, entries: ['16/1', '17/1', '18/1', '19/1', '20/1'] });
  });

  test('a compacted log whose end was replaced in a later segment stands too', async () => {
    const log = await openLog({ segmentBytes: 200 });
    for (let index = 1; index <= 12; index++) await log.persist({ hardState: hardState(1), append: [entry(index)] });
    for (let index = 6; index <= 16; index++) await log.persist({ hardState: hardState(2), append: [entry(index, 2)] });
    await log.compact({ index: 5, term: 1 }, membership);
    await log.close();
    expect(await reopened()).toMatchObject({ base: 5, entries: Array.from({ length: 11 }, (_, at) => `${at + 6}/2`) });
  });

  test('a snapshot replaces the whole log, at once', async () => {
    const log = await openLog();
    for (let index = 1; index <= 5; index++) await log.persist({ hardState: hardState(1, 'm1'), append: [entry(index)] });
    await log.reset({ index: 40, term: 3 }, membership);
    await log.persist({ hardState: hardState(3), append: [entry(41, 3)] });
    await log.close();
    expect(segments()).toHaveLength(1);
    expect(await reopened()).toEqual({ term: 3, votedFor: undefined, base: 40, entries: ['41/3'] });
  });
});
