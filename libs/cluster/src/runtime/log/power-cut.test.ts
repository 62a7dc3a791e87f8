import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { makeMemoryFolder } from '../../../../../test/fixtures/memory-folder.js';
import { type LogEntry, memberId, type Membership } from '../../raft/types.js';
import { writeAll } from './files.js';
import { SegmentedLog, type SegmentedLogOptions } from './segmented-log.js';
import { sampleSize } from '../../../../../tools/test/sampling.mjs';

const SECTOR = 512;
const salt = 5;
const membership: Membership = { voters: [memberId('m1')], learners: [] };
let folder: string;
beforeEach(() => {
  folder = makeMemoryFolder('incus-ts-power-');
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

/** xorshift: a failure comes again. */
function numbers(seed: number): (below: number) => number {
  let state = seed * 2_654_435_761;
  return (below) => {
    state ^= state << 13;
    state ^= state >>> 17;
    state ^= state << 5;
    return (state >>> 0) % below;
  };
}

/** A disk that loses its power at the n-th write, of which any sectors are there. */
class Power {
  private writes = 0;
  private before: { readonly path: string; readonly bytes: Buffer } | undefined;

  constructor(
    private readonly failsAt: number,
    private readonly random: (below: number) => number,
  ) {}

  readonly hooks: Pick<SegmentedLogOptions, 'write'> = {
    write: async (file, bytes, position) => {
      const path = join(folder, segments().at(-1) ?? '');
      this.before = { path, bytes: readFileSync(path) };
      await writeAll(file, bytes, position);
      if (++this.writes >= this.failsAt) throw new Error('no power');
      this.before = undefined;
    },
  };

  /** What is found when it is back. */
  tear(): void {
    if (this.before === undefined) return;
    const { path, bytes } = this.before;
    const image = readFileSync(path);
    for (let at = 0; at < image.length; at += SECTOR) if (this.random(2) === 0) bytes.copy(image, at, at, at + SECTOR);
    writeFileSync(path, image);
  }
}

const segments = (): string[] =>
  readdirSync(folder)
    .filter((name) => name.endsWith('.log'))
    .toSorted();
const text = ({ payload }: LogEntry): string => (payload.kind === 'command' ? new TextDecoder().decode(payload.command) : payload.kind);

async function readAll(log: SegmentedLog): Promise<Map<number, string>> {
  const found = new Map<number, string>();
  for (let next = log.base.index + 1; next <= log.last.index;) {
    const some = await log.read(next, 4096);
    for (const entry of some) found.set(entry.index, `${entry.term} ${text(entry)}`);
    next += some.length;
  }
  return found;
}

test('power lost at any write, with any sectors of what was being written: nothing acknowledged is lost, nothing else appears', async () => {
  // Goal: a torn batch is never taken for damage, and never for more than a batch. Segments are small, and used again.
  // Method: batches of random sizes with replaced ends and compaction; after each cut the log goes on where it was.
  let cuts = 0;
  const seeds = sampleSize(40);
  for (let seed = 1; seed <= seeds; seed++) {
    const random = numbers(seed);
    const acknowledged = new Map<number, string>();
    let term = 0;
    let base = 0;
    await SegmentedLog.create(folder, { base: { index: 0, term: 0 }, membership }, salt);
    for (let life = 0; life < 6; life++) {
      const power = new Power(1 + random(20), random);
      const log = await SegmentedLog.open(folder, { salt, segmentBytes: 8192, reserveBytes: 0, retryMs: 1, ...power.hooks });
      let attempted: LogEntry[] = [];
      let attemptedTerm = term;
      try {
        for (;;) {
          if (random(8) === 0 && log.last.index > base + 2) {
            attempted = [];
            base += 1 + random(log.last.index - base - 1);
            await log.compact({ index: base, term: log.outline.termAt(base) ?? 0 }, membership);
            continue;
          }
          attemptedTerm = term + (random(5) === 0 ? 1 : 0);
          const first = attemptedTerm > term && log.last.index > base + 1 ? log.last.index : log.last.index + 1;
          attempted = Array.from({ length: random(5) }, (_, at) => ({
            index: first + at,
            term: attemptedTerm,
            payload: { kind: 'command', command: new TextEncoder().encode(`${seed}.${life} ${'x'.repeat(random(1500))}`) },
          }));
          await log.persist({ hardState: { term: attemptedTerm, votedFor: undefined, commit: 0 }, append: attempted });
          term = attemptedTerm;
          for (const index of acknowledged.keys())
            if (index >= (attempted[0]?.index ?? Number.POSITIVE_INFINITY)) acknowledged.delete(index);
          for (const entry of attempted) acknowledged.set(entry.index, `${entry.term} ${text(entry)}`);
        }
      } catch (error) {
        expect(error).toMatchObject({ kind: 'internal', message: expect.stringContaining('cannot be written') });
        cuts++;
      }
      await log.close();
      power.tear();
      const again = await SegmentedLog.open(folder, { salt, segmentBytes: 8192, reserveBytes: 0, retryMs: 1 });
      const found = await readAll(again);
      const torn = new Map(attempted.map((entry) => [entry.index, `${entry.term} ${text(entry)}`]));
      // From there on the old end, the new one, or neither.
      const replaced = attempted[0]?.index ?? Number.POSITIVE_INFINITY;
      for (const [index, what] of acknowledged) if (index > again.base.index && index < replaced) expect(found.get(index)).toBe(what);
      for (const [index, what] of found) expect([acknowledged.get(index), torn.get(index)]).toContain(what);
      expect([term, attemptedTerm]).toContain(again.hardState.term);
      expect(again.base.index).toBeLessThanOrEqual(base);
      base = again.base.index;
      term = again.hardState.term;
      acknowledged.clear();
      for (const [index, what] of found) acknowledged.set(index, what);
      await again.close();
    }
    rmSync(folder, { recursive: true });
  }
  expect(cuts).toBe(6 * seeds);
}, 600_000);
