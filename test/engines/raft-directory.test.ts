import { readdirSync, statSync } from 'node:fs';
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import type { CommittedCommand } from '@incus/cluster/ports/replicated-log.js';
import { freshId, RaftLog } from '@incus/cluster/runtime/raft-log.js';
import { makeMemoryFolder } from '../fixtures/memory-folder.js';
import { until } from '../fixtures/until.js';
import { commandOf, RecordingSink } from './recording-sink.js';

const KiB = 1024;
/** The defaults, with 4 KiB for each MiB. */
const TUNING = { snapshotEveryBytes: 256 * KiB, retainBytes: 128 * KiB, segmentBytes: 32 * KiB, reserveBytes: 64 * KiB };
const DATABASE_BYTES = 40 * KiB;
/**
 * The formula of docs/reference/limits.md. The segments are the partly used ones at both ends of the log, the prepared one, and two for
 * the frames, the precision of the cut and the small files. The third snapshot exists while it is written.
 */
const BOUND = TUNING.snapshotEveryBytes + TUNING.retainBytes + 5 * TUNING.segmentBytes + TUNING.reserveBytes + 3 * DATABASE_BYTES;
/** Eight of them fit into a segment, with its head and their frames. With seven, the unused ends would take the margin of the formula. */
const COMMAND_BYTES = 3900;
/** The log counts its bytes in steps of a sixteenth of `retainBytes`. */
const COMMANDS_TO_SNAPSHOT = (TUNING.snapshotEveryBytes + TUNING.retainBytes / 8) / COMMAND_BYTES;

/** A database whose size stays the same. A snapshot that takes time would let the log grow meanwhile, so the test waits for it. */
class SteadySink extends RecordingSink {
  snapshotIndex = 0;
  onApplied = (): void => undefined;

  override async apply(commands: readonly CommittedCommand[]): Promise<void> {
    await super.apply(commands);
    this.onApplied();
  }

  override async takeSnapshot(path: string): Promise<number> {
    const index = (this.snapshotIndex = this.recordedIndex());
    await writeFile(path, Buffer.alloc(DATABASE_BYTES));
    return index;
  }
}

const bytesIn = (folder: string): number =>
  readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .map((name) => statSync(join(folder, name), { throwIfNoEntry: false }))
    .reduce((sum, found) => sum + (found?.isFile() === true ? found.size : 0), 0);

test('the Raft directory stays within its bound while ten times as much is written', async () => {
  const folder = makeMemoryFolder('incus-ts-raft-bound-');
  const [sink, faults]: [SteadySink, string[]] = [new SteadySink(), []];
  const log = RaftLog.open({
    folder: join(folder, 'raft'),
    identity: { cluster: 'one', self: freshId() },
    membership: 'bootstrap',
    listen: undefined,
    tls: undefined,
    peers: [],
    tuning: TUNING,
    onFatal: (fault) => faults.push(fault.message),
  });
  try {
    await log.start(sink);
    let [largest, snapshotIndex] = [0, 0];
    for (let written = 0; written < 10 * BOUND; written += COMMAND_BYTES) {
      const applied = new Promise<void>((resolve) => (sink.onApplied = resolve));
      expect(await log.propose(commandOf('change', COMMAND_BYTES))).toBe('accepted');
      await applied;
      largest = Math.max(largest, bytesIn(folder));
      const isDue = sink.recordedIndex() - snapshotIndex > COMMANDS_TO_SNAPSHOT;
      if (!isDue && sink.snapshotIndex === snapshotIndex) continue;
      await until(() => sink.snapshotIndex > snapshotIndex, 10_000, 'a snapshot');
      ({ snapshotIndex } = sink);
      const isCut = (): boolean => bytesIn(folder) <= BOUND - TUNING.snapshotEveryBytes;
      await until(isCut, 10_000, 'the log to be cut');
    }
    expect(faults).toEqual([]);
    expect(largest).toBeLessThanOrEqual(BOUND);
    // The formula is close to what the log takes.
    expect(largest).toBeGreaterThan(0.75 * BOUND);
  } finally {
    await log.close();
    await rm(folder, { recursive: true });
  }
}, 60_000);
