import { type FileHandle, open } from 'node:fs/promises';
import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { entryBytes, type LogEntry, type LogIndex } from '../../raft/types.js';
import { readUpTo } from './files.js';
import type { LogMap, Place } from './log-map.js';
import { decodeFrame, seedOf } from './records.js';
import { segmentName } from './recovery.js';

/** Followers that are behind read different places; more than this many at once share. */
const OPEN_FILES_MAX = 4;

/** Reads entries back, a run of neighbours at a time, through files that stay open. */
export class EntryReader {
  /** In order of use. */
  private readonly files = new Map<number, Promise<FileHandle>>();
  /** Reads and closes take turns: a file is not closed under a read. */
  private last: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly folder: string,
    private readonly salt: number,
    private readonly map: LogMap,
  ) {}

  /** Entries from `from` on worth at most `bytesMax`, at least one; none where the log does not begin so early. */
  read(from: LogIndex, bytesMax: number): Promise<readonly LogEntry[]> {
    return this.oneByOne(async () => {
      const entries: LogEntry[] = [];
      try {
        let room = bytesMax;
        for (let next = from; room > 0;) {
          const run = this.runFrom(next, room);
          if (run.length === 0) break;
          for (const entry of await this.readRun(run)) {
            room -= entryBytes(entry);
            if (room < 0 && entries.length > 0) return entries;
            entries.push(entry);
          }
          next += run.length;
        }
      } catch (error) {
        // Compacted while it was being read: then it is gone, like anything before the log.
        if (from >= this.map.first) throw error;
        return [];
      }
      return entries;
    });
  }

  /** Of segments that are going away. */
  forgetBefore(oldest: number): Promise<void> {
    return this.oneByOne(async () => {
      for (const segment of [...this.files.keys()]) if (segment < oldest) await this.forget(segment);
    });
  }

  close(): Promise<void> {
    return this.forgetBefore(Number.POSITIVE_INFINITY);
  }

  /** Entries side by side in one segment, so that one read gets them. */
  private runFrom(from: LogIndex, bytesMax: number): Place[] {
    const run: Place[] = [];
    for (let index = from; ; index++) {
      const place = this.map.placeOf(index);
      const first = run[0] ?? place;
      if (place === undefined || first === undefined || place.segment !== first.segment) return run;
      const span = place.offset + place.bytes - first.offset;
      if (run.length > 0 && span > bytesMax) return run;
      run.push(place);
    }
  }

  private async readRun(run: readonly Place[]): Promise<LogEntry[]> {
    const first = run[0];
    const last = run.at(-1);
    if (first === undefined || last === undefined) return [];
    const file = await this.fileOf(first.segment);
    const bytes = await readUpTo(file, first.offset, last.offset + last.bytes - first.offset);
    const seed = seedOf(this.salt, first.segment);
    return run.map(({ segment, offset }) => {
      const record = decodeFrame(bytes, offset - first.offset, seed)?.record;
      if (record?.kind === 'entry') return detached(record.entry);
      throw new Fault('internal', 'The cluster log is damaged: an entry cannot be read back', { segment, offset });
    });
  }

  private async fileOf(segment: number): Promise<FileHandle> {
    const file = this.files.get(segment) ?? open(join(this.folder, segmentName(segment)), 'r');
    this.files.delete(segment);
    this.files.set(segment, file);
    for (const oldest of this.files.keys()) {
      if (this.files.size <= OPEN_FILES_MAX) break;
      await this.forget(oldest);
    }
    try {
      return await file;
    } catch (error) {
      this.files.delete(segment);
      throw error;
    }
  }

  private async forget(segment: number): Promise<void> {
    const file = this.files.get(segment);
    this.files.delete(segment);
    await (await file)?.close();
  }

  private oneByOne<T>(work: () => Promise<T>): Promise<T> {
    const result = this.last.then(work);
    this.last = result.catch(() => undefined);
    return result;
  }
}

/** The entry may outlive what was read together with it. */
function detached(entry: LogEntry): LogEntry {
  const { payload } = entry;
  return payload.kind === 'command' ? { ...entry, payload: { kind: 'command', command: new Uint8Array(payload.command) } } : entry;
}
