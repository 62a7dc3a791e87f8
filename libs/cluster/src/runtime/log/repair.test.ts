import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { type LogEntry, memberId, type Membership } from '../../raft/types.js';
import { sampleOf } from '../../../../../test/fixtures/sample.js';
import { eachRecord, membershipOf, verify } from './inspect.js';
import { MemberDisk, type MemberDiskOptions } from './member-disk.js';
import { repair } from './repair.js';

const self = memberId('m1');
const alone: Membership = { voters: [self], learners: [] };
const options: MemberDiskOptions = { segmentBytes: 640, reserveBytes: 0, retryMs: 1 };
const entry = (index: number): LogEntry => ({
  index,
  term: 1,
  payload: { kind: 'command', command: new TextEncoder().encode(`{"n":${index}}\n`) },
});

/** In memory where there is such a place, see segmented-log.test.ts. */
const place = existsSync('/dev/shm') ? '/dev/shm' : tmpdir();
let root: string;
let folder: string;
beforeEach(async () => {
  root = mkdtempSync(join(place, 'incus-ts-repair-'));
  folder = join(root, 'raft');
});
afterEach(() => rmSync(root, { recursive: true, force: true }));

/** A snapshot at 20 and entries up to 60, in several segments. @param later The membership from entry 50 on. */
async function write(membership = alone, later?: Membership): Promise<void> {
  await MemberDisk.create(folder, { cluster: 'c1', member: self, membership });
  const { disk } = await MemberDisk.open(folder, 0, options);
  const fiftieth: LogEntry = later === undefined ? entry(50) : { index: 50, term: 1, payload: { kind: 'membership', membership: later } };
  for (let index = 1; index <= 60; index++) {
    await disk.log.persist({ hardState: { term: 1, votedFor: self, commit: index - 1 }, append: [index === 50 ? fiftieth : entry(index)] });
    if (index !== 20) continue;
    const path = await disk.snapshots.pathToWrite();
    writeFileSync(path, 'state at twenty');
    await disk.adopt(path, 20);
  }
  await disk.close();
}
const segments = (): string[] =>
  readdirSync(join(folder, 'log'))
    .filter((name) => name.endsWith('.log'))
    .toSorted();
/** Flips a byte of an entry, of which there is only one with this text. */
function damage(text: string): void {
  for (const name of segments()) {
    const path = join(folder, 'log', name);
    const bytes = readFileSync(path);
    const at = bytes.indexOf(text);
    if (at < 0) continue;
    bytes[at] = 0;
    writeFileSync(path, bytes);
  }
}
async function opened(recorded: number) {
  const { disk, state, replica } = await MemberDisk.open(folder, recorded, options);
  const last = disk.log.last.index;
  await disk.log.persist({ hardState: undefined, append: [{ ...entry(last + 1), term: Math.max(1, disk.log.last.term) }] });
  await disk.close();
  return { last, applied: state.applied, base: state.base.index, replica: replica.kind };
}

describe('looking', () => {
  test('finds nothing wrong with a whole one, and every record', async () => {
    await write();
    expect(await verify(folder)).toMatchObject({ problems: [], entries: 60, first: 1, last: 60, snapshots: 1 });
    const seen: number[] = [];
    await eachRecord(folder, (record) => {
      if (record.kind === 'entry') seen.push(record.entry.index);
    });
    expect(seen).toEqual(Array.from({ length: 60 }, (_, at) => at + 1));
    expect(await membershipOf(folder)).toMatchObject({
      identity: { cluster: 'c1', member: 'm1' },
      index: 0,
      membership: alone,
      votedFor: 'm1',
    });
    expect(await repair(folder, { recordedIndex: undefined, isDryRun: false })).toBeUndefined();
  });

  test('names every damaged place', async () => {
    await write();
    damage('{"n":31}');
    damage('state');
    const content = readdirSync(join(folder, 'snapshots')).find((name) => name.endsWith('.snapshot')) ?? '';
    writeFileSync(join(folder, 'snapshots', content), 'state at twentx');
    const { problems } = await verify(folder);
    expect(problems).toEqual([
      { place: 'log', reason: expect.stringMatching(/damaged in \d{16}\.log at byte \d+: a checksum does not match/) },
      { place: expect.stringContaining('snapshots/'), reason: 'The digest of its content does not match' },
    ]);
    // Looking changes nothing.
    expect(readdirSync(join(folder, 'snapshots')).filter((name) => name.endsWith('.damaged'))).toEqual([]);
  });

  test('is refused while the member runs', async () => {
    await write();
    const { disk } = await MemberDisk.open(folder, 60, options);
    for (const work of [verify(folder), membershipOf(folder), repair(folder, { recordedIndex: 60, isDryRun: true })])
      await expect(work).rejects.toMatchObject({ kind: 'precondition' });
    await disk.close();
  });
});

describe('a repair', () => {
  test('cuts the log before the damage, and keeps what was there', async () => {
    await write();
    damage('{"n":31}');
    await expect(opened(60)).rejects.toThrow(/repair-log/);
    const plan = { kind: 'cut', keeps: 30, lost: 30 };
    expect(await repair(folder, { recordedIndex: undefined, isDryRun: true })).toMatchObject(plan);
    await expect(opened(60)).rejects.toThrow(/repair-log/);
    expect(await repair(folder, { recordedIndex: undefined, isDryRun: false })).toMatchObject(plan);
    expect(readdirSync(folder).toSorted()).toEqual(['identity.json', 'lock', 'log', 'log.damaged', 'snapshots']);
    expect(await opened(60)).toEqual({ last: 30, applied: 20, base: 0, replica: 'install' });
    damage('{"n":25}');
    expect(await repair(folder, { recordedIndex: 10, isDryRun: false })).toMatchObject({ kind: 'cut', keeps: 24, lost: 7 });
    expect(readdirSync(folder)).toContain('log.damaged.2');
  });

  test('goes on after the replica where that has more', async () => {
    await write();
    damage('{"n":31}');
    expect(await repair(folder, { recordedIndex: 59, isDryRun: false })).toMatchObject({ kind: 'begin-at-replica', keeps: 59, lost: 1 });
    expect(await opened(59)).toEqual({ last: 59, applied: 59, base: 59, replica: 'fits' });
    expect(await opened(60)).toEqual({ last: 60, applied: 60, base: 59, replica: 'fits' });
  });

  test('goes on after the snapshot where that is all there is', async () => {
    await write();
    for (const name of segments().slice(0, -1)) rmSync(join(folder, 'log', name));
    expect(await repair(folder, { recordedIndex: undefined, isDryRun: false })).toMatchObject({
      kind: 'begin-at-snapshot',
      keeps: 20,
      lost: 40,
    });
    expect(await opened(0)).toEqual({ last: 20, applied: 20, base: 20, replica: 'install' });
  });

  test('of a missing file, of a damaged head, of files cut anywhere: it opens afterwards', async () => {
    await write();
    const whole = segments().map((name) => ({ name, bytes: readFileSync(join(folder, 'log', name)) }));
    expect(whole.length).toBeGreaterThan(12);
    const identity = readFileSync(join(folder, 'identity.json'));
    for (const { name, bytes } of [...whole.slice(0, 2), ...whole.slice(9, 10), ...whole.slice(-2)]) {
      for (const length of sampleOf(name, [undefined, 0, 10, 100, 400, 700])) {
        for (const other of readdirSync(folder)) if (other.startsWith('log')) rmSync(join(folder, other), { recursive: true });
        mkdirSync(join(folder, 'log'));
        writeFileSync(join(folder, 'identity.json'), identity);
        for (const other of whole) writeFileSync(join(folder, 'log', other.name), other.bytes);
        if (length === undefined) rmSync(join(folder, 'log', name));
        else writeFileSync(join(folder, 'log', name), bytes.subarray(0, length));
        const plan = await repair(folder, { recordedIndex: 20, isDryRun: false });
        const { last } = await opened(20);
        expect(last).toBeGreaterThanOrEqual(20);
        if (plan !== undefined) expect(last).toBe(plan.keeps);
      }
    }
  });

  test('is not for a member that has others', async () => {
    await write({ voters: [self, memberId('m2')], learners: [] });
    damage('{"n":31}');
    await expect(repair(folder, { recordedIndex: 60, isDryRun: true })).rejects.toThrow(/Only a member that is alone/);
  });

  test('nor for one that was alone only before the damage', async () => {
    await write(alone, { voters: [self, memberId('m2')], learners: [] });
    damage('{"n":31}');
    await expect(repair(folder, { recordedIndex: 60, isDryRun: true })).rejects.toThrow(/Only a member that is alone/);
  });
});
