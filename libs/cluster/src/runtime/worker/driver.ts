import type { Fault } from '@incus/base/fault.js';
import { finalFault } from '../final-fault.js';
import type { RaftCore } from '../../raft/core.js';
import type { RaftMessage } from '../../raft/messages.js';
import type { RaftInput, RaftStatus, Ready, Refusal, SnapshotChunk } from '../../raft/ready.js';
import type { HardState, LogEntry, LogIndex, LogPosition, Membership, SnapshotMeta } from '../../raft/types.js';

/** Everything on disk that the driver needs; see `MemberDisk`. */
export interface DriverDisk {
  readonly log: {
    persist(batch: { readonly hardState: HardState | undefined; readonly append: readonly LogEntry[] }): Promise<void>;
    compact(base: LogPosition, membership: Membership): Promise<void>;
    read(from: LogIndex, bytesMax: number): Promise<readonly LogEntry[]>;
  };
  readonly snapshots: {
    pathToWrite(): Promise<string>;
    stage(chunk: SnapshotChunk): Promise<void>;
    read(snapshot: LogPosition | undefined, offset: number, bytesMax: number): Promise<SnapshotChunk | undefined>;
  };
  adopt(path: string, index: LogIndex): Promise<SnapshotMeta | undefined>;
  install(snapshot: SnapshotMeta): Promise<string | undefined>;
}

/** The state machine, wherever it runs. */
export interface DriverSink {
  /** Applies the commands among the entries. Called again only after it has resolved. */
  apply(entries: readonly LogEntry[]): Promise<void>;
  /** @returns The last command in it; 0 when there was none yet, and then there is no file. */
  takeSnapshot(path: string): Promise<LogIndex>;
  installSnapshot(path: string, snapshot: SnapshotMeta): Promise<void>;
}

/** Who else wants to know. None of these may throw, or give the driver an input before it has returned. */
export interface DriverEvents {
  send(message: RaftMessage): void;
  /** These are on disk now. */
  written(entries: readonly LogEntry[]): void;
  accepted(accepted: LogPosition & { readonly proposalId: bigint }): void;
  refused(refusal: Refusal): void;
  read(readId: bigint, index: LogIndex | undefined): void;
  /** Committed, on this member's disk, and applied now. */
  applied(entries: readonly LogEntry[]): void;
  snapshotTaken(snapshot: SnapshotMeta, seconds: number): void;
  snapshotInstalled(snapshot: SnapshotMeta, seconds: number): void;
  /** Quiet ticks that passed since the last call (see `quietTicks`): they are counted before the next input. */
  passedTicks(): number;
  /** After every input and what follows from it. */
  stepped(): void;
  /** Something failed that this member cannot go on without. Nothing follows. */
  fatal(fault: Fault): void;
}

interface Debt {
  readonly ready: Ready;
  /** Resolves when `persist` and `stage` are on disk. */
  readonly synced: Promise<void>;
}

/** A snapshot that could not be taken (a full disk, for one) is tried again after so many ticks. */
const SNAPSHOT_RETRY_TICKS = 200;

/**
 * Pays what the core owes, in the order of DESIGN.md ("What a driver must do").
 *
 * 1. Inputs go in one after the other; a run of proposals or reads may share one Ready, nothing else may.
 * 2. Sends, fetches and answers to proposals and reads leave at once; all else after its sync, in order.
 * 3. Syncs overlap: the log gathers what arrives while one is under way. Only around the replacement of the log by a snapshot
 *    nothing else is written.
 * 4. The first failure of disk or state machine is the last thing that happens.
 */
export class Driver {
  private readonly queue: Debt[] = [];
  /** Readys whose writes wait until a snapshot has replaced the log. Undefined: no replacement is due. */
  private held: Ready[] | undefined;
  private isPaying = false;
  private idle: (() => void)[] = [];
  private failure: Fault | undefined;
  private isClosed = false;
  private applying: Promise<void> = Promise.resolve();
  private snapshotting: Promise<void> = Promise.resolve();
  private compacting: Promise<void> = Promise.resolve();
  private retrySnapshotIn = 0;

  constructor(
    private readonly core: RaftCore,
    private readonly disk: DriverDisk,
    private readonly sink: DriverSink,
    private readonly events: DriverEvents,
  ) {}

  get status(): RaftStatus {
    return this.core.status();
  }

  get isOver(): boolean {
    return this.isClosed || this.failure !== undefined;
  }

  /** How many further ticks would only count. */
  get quietTicks(): number {
    const untilRetry = this.retrySnapshotIn > 0 ? this.retrySnapshotIn - 1 : Number.POSITIVE_INFINITY;
    return Math.min(untilRetry, this.core.quietTicks());
  }

  /** One input, or a run of proposals and reads. */
  input(...inputs: readonly RaftInput[]): void {
    if (this.isOver) return;
    try {
      this.countQuiet();
      for (const input of inputs) this.core.step(input);
      for (let ready = this.core.takeReady(); ready !== undefined; ready = this.core.takeReady()) this.owe(ready);
    } catch (error) {
      return this.fail(finalFault('The cluster log met an impossible state', error));
    }
    this.events.stepped();
    if (!this.isPaying) void this.payAll();
  }

  tick(): void {
    this.countQuiet();
    if (this.retrySnapshotIn > 0 && --this.retrySnapshotIn === 0) this.takeSnapshot();
    this.input({ kind: 'tick' });
  }

  /** No input is taken any more; resolves when nothing is being written. */
  async close(): Promise<void> {
    this.isClosed = true;
    if (this.isPaying) await new Promise<void>((resolve) => this.idle.push(resolve));
    await Promise.allSettled([this.compacting, this.snapshotting]);
  }

  private countQuiet(): void {
    for (let left = this.events.passedTicks(); left > 0; left--) {
      if (this.retrySnapshotIn > 0) this.retrySnapshotIn--;
      this.core.step({ kind: 'tick' });
    }
  }

  private owe(ready: Ready): void {
    const { events } = this;
    for (const message of ready.send) events.send(message);
    for (const { member, from, bytesMax } of ready.fetch) {
      this.background(async () => this.input({ kind: 'fetched', member, from, entries: await this.disk.log.read(from, bytesMax) }));
    }
    for (const { member, snapshot, offset, bytesMax } of ready.snapshotReads) {
      this.background(async () => {
        this.input({ kind: 'snapshot-read', member, chunk: await this.disk.snapshots.read(snapshot, offset, bytesMax) });
      });
    }
    for (const accepted of ready.accepted) events.accepted(accepted);
    for (const refusal of ready.refused) events.refused(refusal);
    for (const { readId, index } of ready.reads) events.read(readId, index);
    this.enqueue(ready);
  }

  private enqueue(ready: Ready): void {
    if (this.held !== undefined) {
      this.held.push(ready);
      return;
    }
    this.queue.push({ ready, synced: this.write(ready) });
    if (ready.install !== undefined) this.held = [];
  }

  private releaseHeld(): void {
    const held = this.held ?? [];
    this.held = undefined;
    for (const ready of held) this.enqueue(ready);
  }

  private write({ persist, stage }: Ready): Promise<void> {
    if (persist === undefined && stage.length === 0) return Promise.resolve();
    const written = (async () => {
      const logged = persist === undefined ? undefined : this.disk.log.persist(persist);
      // Both are begun before either is awaited, and a failure of one must not leave the other's unheard.
      const staged = this.stageAll(stage);
      await Promise.all([logged, staged]);
    })();
    // It is awaited in its turn; until then the failure has somebody who hears it.
    written.catch(() => undefined);
    return written;
  }

  private async stageAll(chunks: readonly SnapshotChunk[]): Promise<void> {
    for (const chunk of chunks) await this.disk.snapshots.stage(chunk);
  }

  /** Never rejects: failures are final and told. */
  private async payAll(): Promise<void> {
    this.isPaying = true;
    try {
      while (this.queue.length > 0) {
        for (const { ready, synced } of this.queue.splice(0)) {
          if (this.failure !== undefined) break;
          await synced;
          await this.pay(ready);
        }
      }
    } catch (error) {
      this.fail(finalFault('The cluster log failed', error));
    }
    this.isPaying = false;
    for (const resolve of this.idle.splice(0)) resolve();
  }

  private async pay(ready: Ready): Promise<void> {
    if (ready.persist !== undefined) {
      this.events.written(ready.persist.append);
      this.input({ kind: 'persisted', id: ready.persist.id });
    }
    if (!this.isOver) for (const message of ready.sendAfterPersist) this.events.send(message);
    if (ready.apply.length > 0) this.apply(ready.apply);
    if (ready.takeSnapshot) this.takeSnapshot();
    if (ready.compact !== undefined) this.compact(ready.compact);
    if (ready.install !== undefined) await this.install(ready.install);
  }

  private apply(entries: readonly LogEntry[]): void {
    if (this.isOver) return;
    this.applying = this.applying.then(async () => {
      if (this.isOver) return;
      await this.sink.apply(entries);
      if (this.isOver) return;
      this.events.applied(entries);
      this.input({ kind: 'applied', index: entries.at(-1)?.index ?? 0 });
    });
    this.applying = this.applying.catch((error) => this.fail(finalFault('A command could not be applied', error)));
  }

  takeSnapshot(): void {
    this.snapshotting = this.snapshotting.then(async () => {
      if (this.isOver) return;
      const begun = performance.now();
      let snapshot: SnapshotMeta | undefined;
      try {
        snapshot = await this.writeSnapshot();
      } catch {
        // The log just stays longer meanwhile; whoever wrote it has reported why.
      }
      if (snapshot === undefined) {
        this.retrySnapshotIn = SNAPSHOT_RETRY_TICKS;
        return;
      }
      this.events.snapshotTaken(snapshot, (performance.now() - begun) / 1000);
      this.input({ kind: 'snapshot-taken', snapshot });
    });
  }

  private async writeSnapshot(): Promise<SnapshotMeta | undefined> {
    const path = await this.disk.snapshots.pathToWrite();
    const index = await this.sink.takeSnapshot(path);
    return index === 0 ? undefined : this.disk.adopt(path, index);
  }

  private compact({ upTo, membership }: NonNullable<Ready['compact']>): void {
    this.compacting = this.compacting
      .then(() => this.disk.log.compact(upTo, membership))
      .catch((error) => this.fail(finalFault('The cluster log could not be shortened', error)));
  }

  /** First the disk, in one step, then the store, which a start brings up to the log's beginning again. */
  private async install(snapshot: SnapshotMeta): Promise<void> {
    const begun = performance.now();
    // What is being applied or written down belongs to the log that is about to go.
    await Promise.all([this.applying, this.snapshotting, this.compacting]);
    if (this.failure !== undefined) return;
    const path = await this.disk.install(snapshot);
    if (path !== undefined) {
      await this.sink.installSnapshot(path, snapshot);
      this.events.snapshotInstalled(snapshot, (performance.now() - begun) / 1000);
    }
    this.input({ kind: 'installed', snapshot, ok: path !== undefined });
    if (this.failure === undefined) this.releaseHeld();
  }

  private background(work: () => Promise<void>): void {
    work().catch((error) => this.fail(finalFault('The cluster log failed', error)));
  }

  private fail(fault: Fault): void {
    if (this.failure !== undefined) return;
    this.failure = fault;
    if (!this.isClosed) this.events.fatal(fault);
  }
}
