import { rm } from 'node:fs/promises';
import { setTimeout as pause } from 'node:timers/promises';
import type { Fault } from '@incus/base/fault.js';
import type { CommittedCommand, LogIndex, LogSink } from '../ports/replicated-log.js';
import { finalFault } from '../runtime/final-fault.js';
import { isNoSpace } from '../runtime/log/files.js';
import type { Measurements } from '../runtime/worker/measurements.js';
import type { EtcdFolder, Position } from './etcd-folder.js';
import type { Entry } from './layout.js';
import type { Session } from './session.js';

const BATCH_BYTES = 4 * 1024 * 1024;
const ROOM_PAUSE_MS = 500;

export interface FollowerEvents {
  /** The database failed, which is final. */
  failed(fault: Fault): void;
  noteRoom(isThere: boolean): void;
}

/** Hands the log to the database. The position is written first, so a database that is ahead of it has an unknown history. */
export class Follower {
  position: Position | undefined;
  applied: LogIndex;
  /** Entries that were read from the session and are not applied yet. */
  private inHand = 0;
  private working: Promise<void> = Promise.resolve();

  constructor(
    private readonly sink: LogSink,
    private readonly folder: EtcdFolder,
    private readonly measurements: Measurements,
    private readonly events: FollowerEvents,
  ) {
    this.position = folder.readPosition();
    this.applied = sink.recordedIndex();
  }

  /** Resolves when the session is over. The database may still be busy for the previous session. */
  follow(session: Session): Promise<void> {
    this.working = this.working.then(() => this.run(session)).catch((error: unknown) => session.end(error));
    return this.working;
  }

  /** Resolves when the database is not called any more for sessions that are over. */
  idle(): Promise<void> {
    return this.working;
  }

  hasReached(session: Session, index: LogIndex): boolean {
    return this.isOnLog(session) && this.applied >= index;
  }

  /** Counts entries, because indexes also count the writes of etcd's other users. A lower bound while a member catches up. */
  unapplied(session: Session): number {
    return this.applied >= session.head ? 0 : Math.max(1, this.inHand + session.unread);
  }

  /** The database is then rebuilt from etcd. */
  forgetPosition(): void {
    this.folder.deletePosition();
    this.position = undefined;
  }

  record(position: Position): void {
    if (position.origin === this.position?.origin && position.index <= this.position.index) return;
    this.folder.writePosition(position);
    this.position = position;
  }

  private isOnLog({ origin }: Session): boolean {
    return this.position?.origin === origin.id && this.applied <= this.position.index;
  }

  private async run(session: Session): Promise<void> {
    while (!session.isOver()) {
      if (this.hasReached(session, session.head)) {
        await session.changes.next();
        continue;
      }
      try {
        const entries = this.isOnLog(session) ? await session.entriesAfter(this.applied) : undefined;
        this.inHand = entries?.length ?? 0;
        if (entries === undefined) await this.rebuild(session);
        else await this.handOver(session, entries);
        this.events.noteRoom(true);
      } catch (error) {
        if (!isNoSpace(error)) throw error;
        this.events.noteRoom(false);
        await pause(ROOM_PAUSE_MS);
      }
    }
  }

  private async handOver(session: Session, entries: readonly Entry[]): Promise<void> {
    if (entries.length === 0) throw new Error(`the entries after index ${this.applied} are missing`);
    let batch: CommittedCommand[] = [];
    let batchBytes = 0;
    for (const [at, { index, name, bytes, value }] of entries.entries()) {
      batch.push({ index, command: value.length === bytes ? value : await session.blobs.read(name, bytes) });
      batchBytes += bytes;
      if (batchBytes < BATCH_BYTES && at < entries.length - 1) continue;
      await this.folder.untilWritable();
      // The next session may have checked the position already.
      if (session.isOver()) return;
      this.record({ origin: session.origin.id, epoch: session.origin.epoch, index, entry: name });
      this.measurements.appendedCommands(batchBytes);
      await this.inDatabase(this.sink.apply(batch));
      this.applied = index;
      this.inHand -= batch.length;
      session.changes.notify();
      [batch, batchBytes] = [[], 0];
    }
  }

  private async rebuild(session: Session): Promise<void> {
    const { index, entry, blob, bytes } = await session.readSnapshot();
    const path = this.folder.file('incoming.snapshot');
    const begunMs = performance.now();
    try {
      if (index > 0) await session.blobs.download(blob, bytes, path);
      if (session.isOver()) return;
      if (index > 0) await this.inDatabase(this.sink.installSnapshot(path));
      else if (this.applied > 0) await this.inDatabase(this.sink.reset());
      this.applied = index;
      // The database is then ahead of its position, and the next session rebuilds it again.
      if (session.isOver()) return;
      this.record({ origin: session.origin.id, epoch: session.origin.epoch, index, entry });
    } finally {
      await rm(path, { force: true });
    }
    if (index > 0) this.measurements.snapshotInstalled({ bytes }, (performance.now() - begunMs) / 1000);
    session.changes.notify();
  }

  private async inDatabase(work: Promise<void>): Promise<void> {
    try {
      await work;
    } catch (error) {
      const fault = finalFault('A command of the cluster log could not be applied', error);
      this.events.failed(fault);
      throw fault;
    }
  }
}
