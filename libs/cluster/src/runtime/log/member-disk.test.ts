import { createHash } from 'node:crypto';
import { cpSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { RaftCore } from '../../raft/core.js';
import { DEFAULT_LIMITS } from '../../raft/options.js';
import { type LogEntry, memberId, type Membership, type RecoveredState, type SnapshotMeta } from '../../raft/types.js';
import { sampleSize } from '../../../../../tools/test/sampling.mjs';
import { MemberDisk, type MemberDiskOptions, type Recovered } from './member-disk.js';

const self = memberId('m1');
const membership: Membership = { voters: [self], learners: [] };
const both: Membership = { voters: [self], learners: [memberId('m2')] };
const options: MemberDiskOptions = { segmentBytes: 1024, reserveBytes: 0, retryMs: 1 };
const command = (index: number, term = 1): LogEntry => ({
  index,
  term,
  payload: { kind: 'command', command: new TextEncoder().encode(`command ${index}/${term}`) },
});
const content = Buffer.from('the whole state at some index');
const metaAt = (index: number, term: number): SnapshotMeta => ({
  index,
  term,
  membership: both,
  bytes: content.length,
  digest: createHash('sha256').update(content).digest('hex'),
});

/** In memory where there is such a place: these tests write thousands of files and pull no plug. */
const place = existsSync('/dev/shm') ? '/dev/shm' : tmpdir();
let root: string;
let folder: string;
beforeEach(() => {
  root = mkdtempSync(join(place, 'incus-ts-disk-'));
  folder = join(root, 'raft');
});
afterEach(() => rmSync(root, { recursive: true, force: true }));

const create = () => MemberDisk.create(folder, { cluster: 'c1', member: self, membership });
const openDisk = (recorded: number, at = folder): Promise<Recovered> => MemberDisk.open(at, recorded, options);
/** Opens, looks whether the core agrees to begin with that, and closes. */
async function look(recorded: number, at = folder): Promise<Omit<Recovered, 'disk'>> {
  const { disk, ...found } = await openDisk(recorded, at);
  await disk.close();
  startsCore(found.state);
  return found;
}
function startsCore(state: RecoveredState): void {
  const core = new RaftCore({ ...DEFAULT_LIMITS, self, cluster: 'c1' }, state, { next: () => 0.5 });
  for (let at = 0; at < 30; at++) {
    core.step({ kind: 'tick' });
    core.takeReady();
  }
}
const entryAt = (index: number): LogEntry =>
  index === 3 ? { index, term: 1, payload: { kind: 'membership', membership: both } } : command(index);
/** Entries 1 to 10, the third of them a membership. */
async function write(upTo = 10): Promise<void> {
  await create();
  const { disk } = await openDisk(0);
  for (let index = 1; index <= upTo; index++) {
    await disk.log.persist({ hardState: { term: 1, votedFor: self, commit: index - 1 }, append: [entryAt(index)] });
  }
  await disk.close();
}
async function takeSnapshot(disk: MemberDisk, index: number): Promise<SnapshotMeta | undefined> {
  const path = await disk.snapshots.pathToWrite();
  writeFileSync(path, content);
  return disk.adopt(path, index);
}

describe('a member', () => {
  test('is created once, opened by one process at a time', async () => {
    expect(await MemberDisk.exists(folder)).toBe(false);
    await expect(openDisk(0)).rejects.toMatchObject({ kind: 'not-found' });
    await create();
    expect(await MemberDisk.exists(folder)).toBe(true);
    await expect(create()).rejects.toMatchObject({ kind: 'conflict' });
    const { disk } = await openDisk(0);
    await expect(openDisk(0)).rejects.toMatchObject({ kind: 'precondition', message: expect.stringContaining(`(${process.pid})`) });
    await disk.close();
    expect((await look(0)).state).toMatchObject({ base: { index: 0 }, applied: 0, entries: [], memberships: [{ index: 0, membership }] });
  });

  test('finds what it wrote: terms, memberships, and the entries that its replica lacks', async () => {
    await write();
    const { state, replica } = await look(4);
    expect(replica).toEqual({ kind: 'fits' });
    expect(state).toMatchObject({
      hardState: { term: 1, votedFor: 'm1', commit: 9 },
      snapshot: { index: 0, bytes: 0 },
      terms: [{ from: 1, term: 1 }],
      memberships: [
        { index: 0, membership },
        { index: 3, membership: both },
      ],
      applied: 4,
    });
    expect(state.entries.at(-1)).toEqual(command(10));
    expect(state.entries[0]?.index).toBeLessThanOrEqual(5);
  });

  test('counts its starts', async () => {
    await create();
    for (const generation of [1, 2, 3]) {
      const { disk } = await openDisk(0);
      expect([disk.identity.generation, disk.log.generation]).toEqual([generation, generation]);
      await disk.close();
    }
  });
});

describe('a member that stopped', () => {
  test('stays stopped', async () => {
    // Goal: a disk that forgot must not vote again after a restart. Method: retire, start twice.
    await create();
    const { disk } = await openDisk(0);
    await disk.retire('forgot');
    await disk.close();
    const refusal = { kind: 'precondition', message: expect.stringMatching(/lacks acknowledged log entries.*remove its log directory/) };
    await expect(openDisk(0)).rejects.toMatchObject(refusal);
    await expect(openDisk(0)).rejects.toMatchObject(refusal);
  });
});

describe('the replica', () => {
  test('behind the beginning of the log is replaced by the newest snapshot', async () => {
    await write();
    const { disk } = await openDisk(10);
    expect(await takeSnapshot(disk, 7)).toEqual(metaAt(7, 1));
    await disk.log.compact({ index: 5, term: 1 }, both);
    await disk.close();
    expect(await look(5)).toMatchObject({ replica: { kind: 'fits' }, state: { applied: 5, base: { index: 5 }, snapshot: { index: 7 } } });
    const { replica, state } = await look(4);
    expect(replica).toMatchObject({ kind: 'install', snapshot: { index: 7 } });
    expect(state.applied).toBe(7);
    expect(state.entries.map((one) => one.index)).toEqual([6, 7, 8, 9, 10]);
    expect(replica.kind === 'install' ? readFileSync(replica.path) : undefined).toEqual(content);
  });

  test('ahead of the log starts over: from a snapshot, or from nothing', async () => {
    await write();
    expect(await look(11)).toMatchObject({ replica: { kind: 'reset' }, state: { applied: 0 } });
    const { disk } = await openDisk(10);
    await takeSnapshot(disk, 7);
    await disk.close();
    expect(await look(11)).toMatchObject({ replica: { kind: 'install' }, state: { applied: 7 } });
  });

  test('behind, and the snapshot is damaged: a clear refusal; not behind: the snapshot is taken anew', async () => {
    await write();
    const { disk } = await openDisk(10);
    await takeSnapshot(disk, 7);
    await disk.log.compact({ index: 5, term: 1 }, both);
    writeFileSync(disk.snapshots.pathOf({ index: 7, term: 1 }), Buffer.alloc(content.length));
    await disk.close();
    await expect(openDisk(4)).rejects.toThrow(/cannot be rebuilt/);
    const { disk: again, state } = await openDisk(10);
    startsCore(state);
    expect(again.lacksSnapshot).toBe(true);
    expect(state.snapshot).toMatchObject({ index: 5, bytes: 0 });
    await takeSnapshot(again, 9);
    expect(again.lacksSnapshot).toBe(false);
    await again.close();
  });
});

describe('the installation of a snapshot', () => {
  // Goal: a crash between any two steps leaves the state before or the state after, never a mixture.
  // Method: copy the directory after each step, and start from each copy.
  for (const [what, snapshot] of [
    ['ahead of the log', metaAt(40, 3)],
    ['that contradicts the log', metaAt(8, 3)],
  ] as const) {
    test(`${what}, interrupted after every step`, async () => {
      await write();
      const { disk } = await openDisk(6);
      const copies: string[] = [];
      const copy = () => {
        const to = join(root, `copy ${copies.length}`);
        cpSync(folder, to, { recursive: true });
        copies.push(to);
      };
      await disk.log.persist({ hardState: { term: 3, votedFor: undefined, commit: 6 }, append: [] });
      copy();
      await disk.snapshots.stage({ snapshot, offset: 0, data: content.subarray(0, 10) });
      copy();
      await disk.snapshots.stage({ snapshot, offset: 10, data: content.subarray(10) });
      copy();
      expect(await disk.snapshots.commit(snapshot)).toBe(true);
      copy();
      await disk.log.reset({ index: snapshot.index, term: 3 }, snapshot.membership);
      copy();
      await disk.log.persist({ hardState: undefined, append: [command(snapshot.index + 1, 3)] });
      copy();
      await disk.close();
      const found = await Promise.all(copies.map((at) => look(6, at)));
      expect(found.map(({ state }) => state.staged?.offset)).toEqual([undefined, 10, content.length, undefined, undefined, undefined]);
      expect(found.map(({ replica }) => replica.kind)).toEqual(['fits', 'fits', 'fits', 'install', 'install', 'install']);
      for (const { state } of found.slice(0, 3)) expect([state.applied, state.base.index, state.entries.at(-1)?.index]).toEqual([6, 0, 10]);
      for (const { state } of found.slice(3)) {
        expect([state.applied, state.base, state.hardState.term]).toEqual([snapshot.index, { index: snapshot.index, term: 3 }, 3]);
        expect(state.memberships).toEqual([{ index: snapshot.index, membership: both }]);
      }
      expect(found.map(({ state }) => state.entries.length)).toEqual([10, 10, 10, 0, 0, 1]);
      // The store did it, the engine was told: the same again.
      expect(await look(snapshot.index)).toMatchObject({ replica: { kind: 'fits' }, state: { applied: snapshot.index } });
    });
  }
});

describe('an older copy of a disk', () => {
  test('of the log alone, or of the identity alone, is noticed', async () => {
    await write();
    cpSync(folder, join(root, 'old'), { recursive: true });
    await look(10);
    await look(10);
    cpSync(folder, join(root, 'new'), { recursive: true });
    rmSync(join(folder, 'log'), { recursive: true });
    cpSync(join(root, 'old', 'log'), join(folder, 'log'), { recursive: true });
    await expect(openDisk(10)).rejects.toThrow(/older copy.*remove its log directory/);
    rmSync(folder, { recursive: true });
    cpSync(join(root, 'new'), folder, { recursive: true });
    cpSync(join(root, 'old', 'identity.json'), join(folder, 'identity.json'));
    await expect(openDisk(10)).rejects.toThrow(/older copy/);
  });

  test('a log that was wiped, an identity that is missing, the log of another member', async () => {
    await write();
    const other = join(root, 'other');
    await MemberDisk.create(other, { cluster: 'c1', member: memberId('m2'), membership });
    for (const name of readdirSync(join(folder, 'log'))) rmSync(join(folder, 'log', name));
    await expect(openDisk(10)).rejects.toThrow(/files of the cluster log are missing/);
    cpSync(join(other, 'log'), join(folder, 'log'), { recursive: true });
    await expect(openDisk(10)).rejects.toThrow(/belongs to another member/);
    rmSync(join(folder, 'identity.json'));
    await expect(openDisk(10)).rejects.toThrow(/place in the cluster is missing/);
  });
});

describe('bad files', () => {
  test('a flip of any byte of the identity is refused', async () => {
    await create();
    const path = join(folder, 'identity.json');
    const whole = readFileSync(path);
    for (let at = 0; at < whole.length; at++) {
      const bytes = Buffer.from(whole);
      bytes[at] = (bytes[at] ?? 0) ^ (1 << (at % 8));
      writeFileSync(path, bytes);
      await expect(openDisk(0)).rejects.toMatchObject({ kind: 'internal' });
    }
  });

  test('anything anywhere: a clear refusal, or a state the core begins with, that says nothing wrong', async () => {
    await write();
    const { disk } = await openDisk(10);
    await takeSnapshot(disk, 7);
    await disk.log.compact({ index: 5, term: 1 }, both);
    await disk.close();
    const whole = join(root, 'whole');
    cpSync(folder, whole, { recursive: true });
    const files = ['log', 'snapshots'].flatMap((one) => readdirSync(join(whole, one)).map((name) => join(one, name)));
    const random = numbers(20_260_101);
    const outcomes = { refused: 0, recovered: 0 };
    for (let round = 0; round < sampleSize(300); round++) {
      rmSync(folder, { recursive: true });
      cpSync(whole, folder, { recursive: true });
      const name = files[random() % files.length] ?? '';
      writeFileSync(join(folder, name), harmed(readFileSync(join(whole, name)), random));
      const recorded = [0, 5, 7, 10, 12][random() % 5] ?? 0;
      try {
        const { state } = await look(recorded);
        // Cut off is possible, for the last batch looks like a torn one; anything else is not.
        for (const entry of state.entries) expect(entry).toEqual(entryAt(entry.index));
        expect(state.applied).toBeGreaterThanOrEqual(state.base.index);
        outcomes.recovered++;
      } catch (error) {
        expect(error).toMatchObject({ name: 'Fault', kind: expect.stringMatching(/internal|not-found/) });
        outcomes.refused++;
      }
      expect(statSync(join(folder, 'log')).isDirectory()).toBe(true);
    }
    expect(Math.min(outcomes.refused, outcomes.recovered)).toBeGreaterThan(sampleSize(20));
  }, 60_000);
});

/** Cut off, flipped, overwritten with noise or with lengths beyond all bounds, or grown. */
function harmed(bytes: Buffer, random: () => number): Buffer {
  const at = bytes.length === 0 ? 0 : random() % bytes.length;
  const kind = random() % 5;
  if (kind === 0) return bytes.subarray(0, at);
  if (kind === 1) return Buffer.concat([bytes, Buffer.from(Array.from({ length: random() % 5000 }, () => random() % 256))]);
  const copy = Buffer.from(bytes);
  if (kind === 2) copy[at] = (copy[at] ?? 0) ^ (1 << (random() % 8));
  else for (let to = at; to < Math.min(copy.length, at + (random() % 64)); to++) copy[to] = kind === 3 ? random() % 256 : 0xff;
  return copy;
}

/** xorshift: a failure comes again. */
function numbers(seed: number): () => number {
  let state = seed;
  return () => {
    state ^= state << 13;
    state ^= state >>> 17;
    state ^= state << 5;
    return state >>> 0;
  };
}
