import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import type { HardState, LogEntry, LogIndex, LogPosition, Membership } from '../../raft/types.js';
import { writeWithPatience } from './disk-patience.js';
import { DiskRoom } from './disk-room.js';
import { EntryReader } from './entry-reader.js';
import { openDurable, replaceFile, syncFolder, writeAll } from './files.js';
import { LogMap } from './log-map.js';
import { encodeFrame, FRAME_BYTES, type LogRecord, seedOf } from './records.js';
import { emptied, type LogContents, readSegments, SEGMENT_BYTES_MAX, segmentName } from './recovery.js';
import { type DurableWrite, fill, type OpenSegment, SegmentFiles } from './segment-files.js';

export interface SegmentedLogOptions {
  /** Drawn once per log, 32 bits: files of another log do not read as this one's. */
  readonly salt: number;
  /** Size of a segment's file. A batch that is larger makes a larger one. */
  readonly segmentBytes: number;
  /** Given up when the disk is full: enough for what was accepted before. */
  readonly reserveBytes: number;
  /** Pause between two attempts while the disk is full. */
  readonly retryMs: number;
  /** The disk became full, or has room again: see `isFull`. */
  readonly onRoom?: () => void;
  /**
   * This very thread may wait for the disk, which spares two changes of threads for every batch: see `writeWithPatience`. Whoever has to
   * answer other members meanwhile, and to send heartbeats, must not.
   */
  readonly waitsHere?: boolean;
  /** A batch is on disk, after so many seconds. */
  readonly synced?: (seconds: number) => void;
  /** Tests put a failing or a counting one here. */
  readonly write?: DurableWrite;
}

/** What a log begins with. */
export interface LogBeginning {
  readonly base: LogPosition;
  readonly membership: Membership;
}

/** What is known of the log without reading it. */
export type LogOutline = Pick<
  LogMap,
  'base' | 'membership' | 'last' | 'first' | 'terms' | 'memberships' | 'termAt' | 'membershipAt' | 'bytesUpTo' | 'placeOf'
>;

interface Waiting {
  readonly records: readonly LogRecord[];
  readonly done: () => void;
  readonly failed: (reason: Fault) => void;
}

/** Bytes that are written before one sync. More than that waits for the next, so that no segment grows without bound. */
const BATCH_BYTES_MAX = 32 << 20;

/**
 * The Raft log on disk: append-only segments of checksummed frames, the hard state among the entries.
 *
 * 1. One write for everything that waits, on disk when it is over: while one is under way the next batch gathers.
 * 2. A failed write or sync is final. What is on disk is unknown then, and asking again may be answered with a lie
 *    ("fsyncgate"): every later call fails, and the process has to end and recover. Only want of room is not final, because
 *    blocks are given before anything is written into them.
 * 3. A file counts once its directory is synced; segments go oldest first and only after what replaces them is synced.
 */
export class SegmentedLog {
  private waiting: Waiting[] = [];
  private isWriting = false;
  private broken: Fault | undefined;
  private hardStateNow: HardState;
  private segment: number;
  private written: number;
  private synced: number;
  private seed: number;
  private readonly map: LogMap;
  private readonly reader: EntryReader;
  private generationNow: number;
  private readonly durably: DurableWrite;

  private constructor(
    private readonly folder: string,
    private readonly options: SegmentedLogOptions,
    private readonly room: DiskRoom,
    private readonly files: SegmentFiles,
    contents: LogContents,
    private current: OpenSegment,
  ) {
    this.segment = contents.tail.segment;
    this.written = contents.tail.end;
    this.synced = contents.tail.end;
    this.hardStateNow = contents.hardState;
    this.generationNow = contents.generation;
    this.map = contents.map;
    this.seed = seedOf(options.salt, this.segment);
    this.reader = new EntryReader(folder, options.salt, contents.map);
    this.durably = options.write ?? (options.waitsHere === true ? writeWithPatience() : writeAll);
  }

  /** Begins a log in a directory that has none. Does not open it. */
  static async create(folder: string, { base, membership }: LogBeginning, salt: number): Promise<void> {
    await mkdir(folder, { recursive: true, mode: 0o700 });
    const hardState = { term: base.term, votedFor: undefined, commit: base.index };
    const beginning = { hardState, base, membership, last: base, generation: 0, startsOver: true, endOfPrevious: 0 };
    const path = join(folder, segmentName(1));
    await replaceFile(path, encodeFrame({ kind: 'head', ...beginning }, seedOf(salt, 1), 0));
  }

  /**
   * @throws Fault `internal` when the middle of the log is damaged, with what to do, or when all of it is missing. A torn tail
   *   is cut off silently: nobody was told of it.
   */
  static async open(folder: string, options: SegmentedLogOptions): Promise<SegmentedLog> {
    invariant(options.segmentBytes + 2 * BATCH_BYTES_MAX <= SEGMENT_BYTES_MAX, 'a segment with the largest batch can be read back');
    const contents = await readSegments(folder, options.salt);
    if (contents === undefined) throw emptied(folder);
    const { segment, end, allocated, isDirty } = contents.tail;
    const { room, files } = makeFiles(folder, options);
    const file = await openDurable(join(folder, segmentName(segment)), 'present');
    try {
      // What was read may be in memory only: whoever wrote it could have been killed before the disk had it.
      await file.datasync();
      // What is cut off must not come back behind frames written over its beginning, not even when their bytes happen to
      // complete it: nothing of it may stay.
      if (isDirty) await room.whenThereIs(() => fill(file, end, allocated));
      const current = await files.grow(file, allocated);
      await syncFolder(folder);
      await room.open();
      files.prepare();
      return new SegmentedLog(folder, options, room, files, contents, current);
    } catch (error) {
      await file.close();
      throw error;
    }
  }

  get hardState(): HardState {
    return this.hardStateNow;
  }

  /** How often the member was started: what `started` was last told. */
  get generation(): number {
    return this.generationNow;
  }

  get base(): LogPosition {
    return this.map.base;
  }

  get last(): LogPosition {
    return this.map.last;
  }

  /** True: nothing more should be proposed here, for there is hardly room for what was. */
  get isFull(): boolean {
    return this.room.isFull;
  }

  /** True: something is not written before there is room, and with it waits whatever it promises. */
  get waitsForRoom(): boolean {
    return this.room.isWaiting;
  }

  get outline(): LogOutline {
    return this.map;
  }

  /** Resolves when it is on disk; while the disk is full, not before there is room. @throws Fault `internal`, and from then on always. */
  persist(batch: { readonly hardState: HardState | undefined; readonly append: readonly LogEntry[] }): Promise<void> {
    const records: LogRecord[] = batch.hardState === undefined ? [] : [{ kind: 'hard-state', hardState: batch.hardState }];
    for (const entry of batch.append) records.push({ kind: 'entry', entry });
    return this.enqueue(records);
  }

  /** Remembers how often the member was started. */
  started(generation: number): Promise<void> {
    return this.enqueue([{ kind: 'start', generation }]);
  }

  /** The log up to here may go; whole segments do. */
  async compact(base: LogPosition, membership: Membership): Promise<void> {
    await this.enqueue([{ kind: 'base', base, membership }]);
    const oldest = Math.min(this.map.oldestSegment ?? this.segment, this.segment);
    await this.reader.forgetBefore(oldest);
    await this.files.removeBefore(oldest);
  }

  /** The log becomes empty after `base`, in one step: the new segment says that those before it say nothing. */
  async reset(base: LogPosition, membership: Membership): Promise<void> {
    await this.enqueue([]);
    invariant(!this.isWriting && this.waiting.length === 0, 'nothing is written while the log is replaced');
    this.map.reset(base, membership);
    await this.guarded(() => this.rotate(true, 0));
    await this.reader.forgetBefore(this.segment);
    await this.files.removeBefore(this.segment);
  }

  /** Entries from `from` on worth at most `bytesMax`, at least one; none where the log does not begin so early. */
  read(from: LogIndex, bytesMax: number): Promise<readonly LogEntry[]> {
    return this.reader.read(from, bytesMax);
  }

  /** From now on what finds no room fails, as a failed write does, instead of waiting: the first step of a stop. */
  stopWaiting(): Promise<void> {
    return this.room.close();
  }

  /** Waits for what is being written; what still waits for room fails. */
  async close(): Promise<void> {
    await this.stopWaiting();
    if (this.broken === undefined) await this.enqueue([]).catch(() => undefined);
    await this.files.close();
    await this.reader.close();
    await this.current.file.close();
  }

  private enqueue(records: readonly LogRecord[]): Promise<void> {
    if (this.broken !== undefined) return Promise.reject(this.broken);
    return new Promise((done, failed) => {
      this.waiting.push({ records, done, failed });
      if (!this.isWriting) void this.writeWaiting();
    });
  }

  /** Never rejects: failures go to those who wait. */
  private async writeWaiting(): Promise<void> {
    this.isWriting = true;
    // The callers of this turn of the event loop share the first write already. Where it holds up this thread, all who have
    // something to say are heard before.
    await (this.options.waitsHere === true ? new Promise((resolve) => setImmediate(resolve)) : undefined);
    while (this.waiting.length > 0) {
      const batch = this.waiting;
      this.waiting = [];
      try {
        await this.guarded(() => this.write(batch.flatMap((one) => one.records)));
      } catch (error) {
        invariant(error instanceof Fault, 'a guarded failure is a fault');
        for (const one of [...batch, ...this.waiting.splice(0)]) one.failed(error);
        break;
      }
      for (const one of batch) one.done();
    }
    this.isWriting = false;
  }

  private async guarded(work: () => Promise<void>): Promise<void> {
    if (this.broken !== undefined) throw this.broken;
    try {
      await work();
    } catch (cause) {
      this.broken = new Fault(
        'internal',
        'The cluster log cannot be written; the daemon has to be restarted',
        { folder: this.folder },
        { cause },
      );
      throw this.broken;
    }
  }

  private async write(records: readonly LogRecord[]): Promise<void> {
    let from = 0;
    while (from < records.length) {
      let bytes = 0;
      let to = from;
      for (; to < records.length && (to === from || bytes < BATCH_BYTES_MAX); to++) bytes += sizeAtMost(records[to]);
      await this.writeBatch(records.slice(from, to), bytes);
      from = to;
    }
  }

  /** @param bytesMax The frames take no more. */
  private async writeBatch(records: readonly LogRecord[], bytesMax: number): Promise<void> {
    // Small tests aside a batch fits: a segment that has little more than its head is not left for that.
    if (this.written + bytesMax > this.current.allocated) await this.rotate(false, bytesMax);
    const frames = records.map((record) => encodeFrame(record, this.seed, this.synced));
    const bytes = Buffer.concat(frames);
    const { file } = this.current;
    const begun = performance.now();
    // On a file system that copies on write even given blocks may need new ones: the same bytes are written again then.
    await this.room.whenThereIs(() => this.durably(file, bytes, this.written));
    this.options.synced?.((performance.now() - begun) / 1000);
    let offset = this.written;
    for (const [at, record] of records.entries()) {
      const length = frames[at]?.length ?? 0;
      this.take(record, offset, length);
      offset += length;
    }
    this.written = offset;
    this.synced = offset;
  }

  private take(record: LogRecord, offset: number, bytes: number): void {
    switch (record.kind) {
      case 'hard-state':
        this.hardStateNow = record.hardState;
        return;
      case 'entry': {
        const { entry } = record;
        const membership = entry.payload.kind === 'membership' ? entry.payload.membership : undefined;
        invariant(this.map.add(entry, { segment: this.segment, offset, bytes }, membership), 'a log has no gaps and its terms do not fall');
        return;
      }
      case 'base':
        return this.map.dropTo(record.base, record.membership);
      case 'start':
        this.generationNow = record.generation;
        return;
      case 'head':
        return;
    }
  }

  /** @param bytesMin What comes next and has to fit. */
  private async rotate(startsOver: boolean, bytesMin: number): Promise<void> {
    const { base, membership, last } = this.map;
    const segment = this.segment + 1;
    const seed = seedOf(this.options.salt, segment);
    const state = { hardState: this.hardStateNow, base, membership, last, generation: this.generationNow };
    const head = encodeFrame({ kind: 'head', ...state, startsOver, endOfPrevious: this.written }, seed, 0);
    const next = await this.files.create(segment, head, bytesMin);
    await this.current.file.close();
    this.current = next;
    this.segment = segment;
    this.seed = seed;
    this.written = head.length;
    this.synced = head.length;
    this.files.prepare();
  }
}

function makeFiles(folder: string, options: SegmentedLogOptions): { readonly room: DiskRoom; readonly files: SegmentFiles } {
  const room = new DiskRoom(folder, options, () => options.onRoom?.());
  return { room, files: new SegmentFiles(folder, options.segmentBytes, room, options.write ?? writeAll) };
}

/** Without encoding it: the rest of a batch is only encoded once it is known which segment it goes to. */
function sizeAtMost(record: LogRecord | undefined): number {
  if (record?.kind === 'entry' && record.entry.payload.kind !== 'membership')
    return FRAME_BYTES + 17 + (record.entry.payload.kind === 'command' ? record.entry.payload.command.length : 0);
  if (record?.kind === 'hard-state') return FRAME_BYTES + 17 + 3 * (record.hardState.votedFor?.length ?? 0);
  return FRAME_BYTES + 17 + 3 * JSON.stringify(record).length;
}
