import { CLUSTER_NOT_ASKED } from '@incus/api/cluster/majority.js';
import { Fault, invalid } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import type { CommittedCommand, LogSink, ReplicatedLog } from '@incus/cluster/ports/replicated-log.js';
import { checkKnown, schemaVersion } from '../migrations/migrate.js';
import type { Verdict } from './applier.js';
import { Connection, isDamage, sqliteCode } from '../sqlite/connection.js';
import { commitsAfter, judgedBefore } from './history.js';
import { pause } from './pause.js';
import { detailOf, hasMajority, isFull, PATIENCE, Proposals, whyUnavailable } from './proposals.js';
import { ReadBarrier } from './read-barrier.js';
import { remembered } from './remembered.js';
import { Replica } from './replica.js';
import { STORE_RULES, type StoreRules } from './rules.js';
import { SchemaFollower } from './schema-follower.js';
import { declaresNewer, mayAllowStep, memberName, reachServedSchema, takeDeclaredSteps, type UpgradedStore } from './schema-upgrade.js';
import { StaleReads } from './stale-reads.js';
import type { StoreOptions } from './store-options.js';
import type { Commit, LocalRead, Revision, Tx, View, Watcher } from './store.types.js';
import { Subscribers } from './subscribers.js';
import { Transactions } from './transactions.js';
import { WriterLock } from './writer-lock.js';
import { viewOf } from './views.js';
import { encodeCommand } from './write-set.js';
import { capturedTableNames, peekCaptured } from './capture.js';
import { reserveBlock } from './id-allocator.js';

export type { StoreOptions } from './store-options.js';
export type { AnnouncedEvent, Commit, CommittedEvent, LocalRead, Revision, Tx, View, Watcher } from './store.types.js';

/** Between attempts to apply on a full disk. */
const ROOM_PAUSE_MS = 250;
interface Exchange {
  readonly cluster: string;
  readonly begins: boolean;
  readonly atEnd: () => void;
  readonly isRefilled: boolean;
}

/** Everything that a cluster has comes to a new member within this. */
const CATCH_UP_MS = 120_000;
/** Log entries per SQLite transaction: the event loop gets its turn in between. */
const APPLY_BATCH = 128;

/**
 * The cluster's database as seen from one member: a replica, kept by a log that all members share.
 *
 * 1. `transaction` is serializable, and resolves when its change is on a majority of disks and visible here.
 * 2. `read` is linearizable: it sees everything that was acknowledged anywhere before it was called.
 * 3. Watchers hear of every commit exactly once, in revision order, after it is durable.
 */
export class Store implements LogSink {
  private readonly writerLock = new WriterLock();
  private readonly subscribers = new Subscribers();
  private readonly proposals: Proposals;
  private readonly transactions: Transactions;
  private readonly barrier: ReadBarrier;
  private readonly follower: SchemaFollower;
  private note: string | undefined;
  private current: Revision;
  private failure: Fault | undefined;
  private isClosed = false;
  /** Transactions that were begun and have not ended; `close` waits for them. */
  private readonly running = new Set<Promise<unknown>>();
  private engine: ReplicatedLog;
  /** Set while the log is being exchanged: what comes waits. */
  private exchange: Promise<void> | undefined;
  /** The log is being closed to be exchanged: what it still hands over is not waited for. */
  private isLettingGo = false;
  private hasRoom = true;
  /** The replica was begun anew for another cluster, and shows only its past, or a part of the schema, so far. */
  private isCatchingUp = false;
  /** What was here before: read until the replica has everything of the other cluster. */
  private former: { readonly cluster: string; readonly revision: Revision; readonly reader: Connection } | undefined;

  /**
   * How long reads wait for a majority beyond what the log itself waits, milliseconds. A daemon that starts while the whole
   * cluster does waits for elections; one that serves answers that there is none.
   */
  readPatienceMs = 0;

  private constructor(
    private replica: Replica,
    private readonly options: StoreOptions,
  ) {
    this.current = replica.recorded.revision;
    this.engine = options.log;
    this.note = options.note;
    this.barrier = new ReadBarrier({
      electionMs: this.electionMs,
      log: () => this.engine,
      acceptsWhileFull: () => this.proposals.acceptsWhileFull,
      unavailable: () => this.unavailable(),
    });
    this.follower = new SchemaFollower(this.upgraded(), (error) => options.onBackground?.(error));
    this.proposals = new Proposals(
      () => this.engine,
      options.patience ?? PATIENCE,
      (member) => this.nameOf(member),
    );
    this.transactions = new Transactions(this.proposals, {
      writerLock: this.writerLock,
      location: options.location,
      quota: options.quota,
      replica: () => this.replica,
      revision: () => this.current,
      status: () => this.engine.status(),
      barrier: () => this.barrier.pass(),
      checkOpen: () => this.checkOpen(),
      failed: (cause) => this.failed(cause),
    });
  }

  /**
   * Opens or creates the replica and follows the log, which is the store's from now on. The schema may be older than this program's:
   * see {@link schemaVersion}.
   * @throws Fault `unavailable` when the schema is too old to serve on and no majority can be asked to change it,
   * `precondition` when it is newer than this program's.
   */
  static async open(options: StoreOptions): Promise<Store> {
    const store = new Store(await Replica.open(options.path, options.rules ?? STORE_RULES, options.cluster), options);
    try {
      // It could neither change what it does not know, nor judge what others do with it.
      checkKnown(store.schema(), store.rules.migrations);
      await store.startLog();
      await store.upgrade();
      store.followSchema();
    } catch (error) {
      await store.close();
      throw error;
    }
    return store;
  }

  get revision(): Revision {
    return this.former?.revision ?? this.current;
  }

  /** The cluster's version: the last schema step that was applied. It is lower than this program's until an upgrade is finalized. */
  get schemaVersion(): number {
    return appliedSchema(this);
  }

  /** The newest schema that this program knows. */
  get newestSchema(): number {
    return this.rules.migrations.at(-1)?.version ?? 0;
  }

  /** Takes the schema steps that every member has declared, also if they wait for the operator. @throws Fault `unavailable` */
  finalizeSchema(): Promise<void> {
    return takeDeclaredSteps(this.upgraded(), true);
  }

  /** As `ReplicatedLog.announce`, for this log and for those that replace it. */
  announce(note: string): void {
    this.note = note;
    this.engine.announce(note);
  }

  /** Whose database this is. */
  get cluster(): string {
    return this.former?.cluster ?? this.replica.cluster;
  }

  /** What became of transactions since the start; each time one is overtaken counts. For the metrics endpoint. */
  get outcomes(): Transactions['outcomes'] {
    return this.transactions.outcomes;
  }

  get log(): ReplicatedLog {
    return this.engine;
  }

  /** The log or the replica of this member found no space on its disk. */
  get isFull(): boolean {
    const status = this.engine.status();
    return isFull(status, status.self);
  }

  /** A transaction or a read cannot end before this member has written something. */
  get isWaiting(): boolean {
    return this.running.size > 0 || this.barrier.hasWaitingReads;
  }

  /** While set, transactions and reads wait for space instead of failing at once. The caller frees some whenever {@link isWaiting}. */
  acceptWhileFull(isAccepting: boolean): void {
    this.proposals.acceptsWhileFull = isAccepting;
    this.engine.acceptWhileFull(isAccepting);
  }

  /** Resolves once this member has everything that was acknowledged before the call. @throws Fault `unavailable` when it takes too long. */
  async caughtUp(timeoutMs: number): Promise<void> {
    await this.exchange;
    await this.barrier.within(timeoutMs);
    // An exchange may have begun meanwhile, or have failed.
    await this.exchange;
    if (this.isCatchingUp) throw this.unavailable();
  }

  private get electionMs(): number {
    return (this.options.patience ?? PATIENCE).electionMs;
  }

  /**
   * Goes on with another log: this member opens its own to others, or joins a cluster. Work that is under way ends first,
   * what comes meanwhile waits. Where the cluster is another one the replica is begun anew, and every watcher told of a gap
   * once everything is there: the cluster's past is none of theirs, and must not be acted upon.
   * @param open Opens the log to go on with; the one before is closed then. When it fails, the store has no log any more and
   * must be given one by another call.
   * @param begins The log is the beginning of a cluster of one: the schema is made before anybody sees it.
   * @param atEnd Called when nothing can change the database any more that is given up, to read from it.
   * @throws Fault `unavailable` when what the cluster has does not arrive in time. Another log must be given then, too.
   */
  exchangeLog(cluster: string, open: () => Promise<ReplicatedLog>, begins = false, atEnd: () => void = () => undefined): Promise<void> {
    return this.goOnWith(open, { cluster, begins, atEnd, isRefilled: false });
  }

  /** As {@link exchangeLog}, for an empty log in the same cluster. The replica is begun anew, and readers see its past meanwhile. */
  refillLog(open: () => Promise<ReplicatedLog>): Promise<void> {
    return this.goOnWith(open, { cluster: this.cluster, begins: false, atEnd: () => undefined, isRefilled: true });
  }

  private async goOnWith(open: () => Promise<ReplicatedLog>, { cluster, begins, atEnd, isRefilled }: Exchange): Promise<void> {
    const before = this.exchange;
    let done = (): void => {};
    const exchange = new Promise<void>((resolve) => (done = resolve));
    this.exchange = exchange;
    try {
      await before;
      await Promise.allSettled(this.running);
      this.isLettingGo = true;
      await this.engine.close();
      this.isLettingGo = false;
      atEnd();
      const isAnother = isRefilled || this.replica.cluster !== cluster;
      this.isCatchingUp = isAnother;
      if (isAnother) {
        this.transactions.forgetIds();
        this.former ??= this.keepReading();
        await this.replace(false, cluster);
      }
      this.engine = await open();
      await this.startLog();
      // A cluster of its own begins empty; one that is joined has its schema in its log.
      if (begins) await this.upgrade(this.upgraded((work) => this.transactions.run(work)));
      if (this.isCatchingUp) await this.barrier.within(CATCH_UP_MS);
      this.isCatchingUp = false;
      this.forgetFormer();
      this.tellGaps();
    } finally {
      if (this.exchange === exchange) this.exchange = undefined;
      done();
    }
  }

  /**
   * Runs synchronous reads on one state of the database.
   * @throws Fault `unavailable` when this member cannot make sure that it misses nothing, and the caller does not accept that
   * (see `StaleReads`).
   */
  async read<T>(work: (view: View) => T): Promise<T> {
    this.checkOpen();
    await this.exchange;
    const stale = StaleReads.accepted;
    if (stale !== undefined) {
      if (await stale.isConfirmed(() => this.barrier.canBeAsked())) return this.readNow(work);
      const { value, ageMs } = this.readLocal(work);
      if (stale.accept(ageMs)) return value;
      throw this.unavailable();
    }
    if (this.readPatienceMs > 0) await this.barrier.within(this.readPatienceMs);
    else await this.barrier.pass();
    if (this.exchange !== undefined) await this.exchange;
    return this.readNow(work);
  }

  /** As {@link read}, without asking anybody: what this replica has, and how old that may be. */
  readLocal<T>(work: (view: View) => T): LocalRead<T> {
    return { value: this.readNow(work), ageMs: this.barrier.ageMs };
  }

  /** As {@link read}, without waiting for anything: what this replica has right now. */
  readNow<T>(work: (view: View) => T): T {
    return this.former === undefined ? this.readReplica(work) : this.readFrom(viewOf(this.former.reader, this.former.revision), work);
  }

  /** What this replica has, however little that is while it catches up with another cluster. */
  private readReplica<T>(work: (view: View) => T): T {
    return this.readFrom(viewOf(this.replica.reads, this.current), work);
  }

  /** It needs no SQLite transaction: `work` is synchronous, and only this thread commits. */
  private readFrom<T>(view: View, work: (view: View) => T): T {
    this.checkOpen();
    try {
      return work(view);
    } catch (error) {
      throw isDamage(error) ? this.failed(error) : error;
    }
  }

  /**
   * Runs `work` as one serializable change and resolves once it is durable and visible here.
   * @throws Whatever `work` throws; Fault `unavailable` without a majority, `unknown-outcome` when it may or may not have
   * taken effect, `invalid` when it changes too much at once.
   */
  transaction<T>(work: (tx: Tx) => Promise<T>): Promise<T> {
    const { checks } = this.options;
    if (checks === undefined) return this.uncheckedTransaction(work);
    return this.uncheckedTransaction(async (tx) => {
      const result = await work(tx);
      const { reader, writer, tracer } = this.replica;
      const changed = tracer.untraced(() => capturedTableNames(writer));
      for (const check of checks) {
        if (!check.tables.some((table) => changed.has(table))) continue;
        const changes = tracer.untraced(() => (check.isNeeded?.(tx) === false ? [] : peekCaptured(writer, check.tables)));
        if (changes.length > 0) check.run(viewOf(reader, tx.revision), tx, changes);
      }
      return result;
    });
  }

  /**
   * Commits a write without meaning. A transaction of this member whose outcome was unknown has then been applied or dropped, which a
   * read does not ensure: it ignores entries that the leader has not committed yet.
   */
  async fence(): Promise<void> {
    await this.transaction(async (tx) => reserveBlock(tx, 'instances_moves', 1));
  }

  private uncheckedTransaction<T>(work: (tx: Tx) => Promise<T>): Promise<T> {
    if (this.isClosed) return Promise.reject(closedFault());
    if (this.exchange !== undefined) return this.exchange.then(() => this.uncheckedTransaction(work));
    const running = this.transactions.run(work);
    this.running.add(running);
    const ended = (): void => void this.running.delete(running);
    running.then(ended, ended);
    return running;
  }

  /**
   * Calls `watcher` after each commit. The returned function ends it.
   * @param options `from`: begin after that revision, with what is remembered of it; throws Fault `precondition` when some
   * of that is forgotten. `onGap`: called when this member was so far behind that commits were skipped; whoever keeps
   * something made from earlier ones must make it anew.
   */
  watch(watcher: Watcher, options: { readonly from?: Revision; readonly onGap?: () => void } = {}): () => void {
    const { from = this.current, onGap } = options;
    for (const commit of this.commitsAfter(from)) watcher(commit);
    return this.subscribers.add(watcher, Math.max(from, this.current), onGap);
  }

  /** @throws Fault `precondition` when some of them are not remembered any more. */
  commitsAfter(revision: Revision): Commit[] {
    const commits = this.readReplica(() => commitsAfter(this.replica.reader, revision, this.current));
    if (commits !== undefined) return commits;
    throw new Fault('precondition', `The change after revision ${revision} is no longer in the history`);
  }

  /** For the operators' SQL shell only: statements run as given, inside one transaction. */
  adminSql<T>(work: (connection: Connection) => T): Promise<T> {
    return this.uncheckedTransaction(async () => {
      const { writer, tracer } = this.replica;
      tracer.distrustRows();
      const before = shapeOf(writer);
      const result = work(writer);
      if (shapeOf(writer) !== before) throw invalid('The structure of the database cannot be changed here');
      return result;
    });
  }

  /** What this replica has right now, as the bytes of an SQLite file. */
  serialize(): Buffer {
    return this.readReplica(() => this.replica.reader.raw.serialize());
  }

  /** Moves the write-ahead log into the main file, for tools that read the file alone. */
  checkpoint(): void {
    this.replica.checkpoint();
  }

  async close(): Promise<void> {
    if (this.isClosed) return;
    this.isClosed = true;
    this.follower.stop();
    // Without a majority, transactions would only wait for their deadline. The end of the log fails them at once.
    if (this.running.size > 0 && hasMajority(this.engine.status())) await Promise.allSettled(this.running);
    await this.engine.close();
    await Promise.allSettled(this.running);
    this.forgetFormer();
    await this.writerLock.run(true, () => this.replica.close());
  }

  // --- LogSink -----------------------------------------------------------------------------------------------------------------

  recordedIndex(): number {
    return this.replica.recorded.logIndex;
  }

  async apply(commands: readonly CommittedCommand[]): Promise<void> {
    for (let from = 0; from < commands.length; from += APPLY_BATCH) {
      const batch = commands.slice(from, from + APPLY_BATCH);
      await this.untilItFits(() => this.writerLock.run(true, () => this.applyBatch(batch)));
    }
  }

  takeSnapshot(path: string): Promise<number> {
    return this.replica.snapshotTo(path);
  }

  async installSnapshot(path: string): Promise<void> {
    await this.untilItFits(() => this.replica.receive(path));
    await this.replace(true);
  }

  reset(): Promise<void> {
    return this.replace(false);
  }

  leaderChanged(): void {
    this.proposals.repeatAll();
  }

  // --- the replica -------------------------------------------------------------------------------------------------------------

  /** @param write Resolves to false when the disk is full. */
  private async untilItFits(write: () => Promise<boolean>): Promise<void> {
    while (!(await write())) {
      this.noteRoom(false);
      if (this.isClosed || this.isLettingGo) throw new Fault('unavailable', 'The database was closed while its disk was full');
      await pause(ROOM_PAUSE_MS);
    }
    this.noteRoom(true);
  }

  private noteRoom(isThere: boolean): void {
    if (this.hasRoom === isThere) return;
    this.hasRoom = isThere;
    this.engine.noteRoom(isThere);
  }

  /** @returns False when there is no room on the disk: nothing of it was applied, and it is tried again, as the log does. */
  private applyBatch(commands: readonly CommittedCommand[]): boolean {
    const last = commands.at(-1);
    if (last === undefined) return true;
    let verdicts: Verdict[];
    try {
      verdicts = this.replica.applier.apply(
        commands.map((command) => command.command),
        last.index,
        this.current,
      );
    } catch (cause) {
      if (sqliteCode(cause) === 'SQLITE_FULL') return false;
      throw this.failed(cause);
    }
    this.publish(verdicts.flatMap((verdict) => ('commit' in verdict ? [verdict.commit] : [])));
    for (const verdict of verdicts) this.transactions.judged(verdict);
    return true;
  }

  private failed(cause: unknown): Fault {
    if (isDamage(cause)) {
      this.replica.condemn();
      this.failure = new Fault(
        'internal',
        'The database of this member is damaged: start the daemon again, and it rebuilds the database',
        {},
        { cause },
      );
    } else if (cause instanceof Fault) this.failure = cause;
    else this.failure = new Fault('internal', 'The database cannot follow the cluster any more', {}, { cause });
    return this.failure;
  }

  /** What watchers read when they are told is the state after all of these commits. */
  private publish(commits: readonly Commit[]): void {
    for (const commit of commits) {
      invariant(commit.revision === this.current + 1, 'revisions have no gaps');
      this.current = commit.revision;
      this.replica.reads.forget(commit);
    }
    if (this.isCatchingUp) this.subscribers.skip(this.current - commits.length, this.current);
    else this.subscribers.tell(commits);
    this.tellGaps();
  }

  private tellGaps(): void {
    if (this.isCatchingUp || this.isClosed) return;
    // A replica that was begun anew and has not all tables yet has nothing to make anything anew from.
    if (this.subscribers.haveGaps && this.schema() >= this.rules.oldestServed) this.subscribers.tellGaps();
  }

  private replace(hasSnapshot: boolean, cluster = this.replica.cluster): Promise<void> {
    return this.writerLock.run(true, async () => {
      const before = this.current;
      this.replica = await this.replica.replacedBy(hasSnapshot, cluster);
      const { revision } = this.replica.recorded;
      const missed = before <= revision ? commitsAfter(this.replica.reader, before, revision) : undefined;
      if (missed === undefined) this.skip(before, revision);
      else this.publish(missed);
      for (const id of this.proposals.missedSome()) {
        const judged = judgedBefore(this.replica.reader, id);
        if (judged !== undefined) this.proposals.came(id, judged === 'certified' ? 'certified' : 'conflict');
      }
    });
  }

  /** The file stays as long as it is read, although another one takes its name. */
  private keepReading(): NonNullable<typeof this.former> {
    const { path, cluster } = this.replica;
    return { cluster, revision: this.current, reader: Connection.open(path, { readonly: true }) };
  }

  private forgetFormer(): void {
    this.former?.reader.close();
    this.former = undefined;
  }

  private skip(from: Revision, to: Revision): void {
    this.current = to;
    this.subscribers.skip(from, to);
    this.tellGaps();
  }

  private startLog(): Promise<void> {
    if (this.note !== undefined) this.engine.announce(this.note);
    return this.engine.start(this);
  }

  private async upgrade(upgraded = this.upgraded()): Promise<void> {
    if (this.schema() < this.rules.oldestServed) {
      // An empty replica is given everything first.
      await this.barrier.within(this.schema() === 0 ? CATCH_UP_MS : upgraded.returnMs);
      await reachServedSchema(upgraded);
    }
    // A server without other members has nobody to wait for, and starts on the new schema.
    if (this.schema() < this.newestSchema && this.engine.status().members.length === 1) await takeDeclaredSteps(upgraded, false);
  }

  private followSchema(): void {
    // Reads nothing: commits still arrive while the store closes.
    const look = (): void => this.follower.look();
    const wasOlder = this.schema() < this.newestSchema;
    // A member that went back has declared a newer schema, and its replica may learn that only after the start.
    this.watch((commit) => void ((wasOlder ? mayAllowStep(commit) : declaresNewer(commit, this.newestSchema)) && look()), { onGap: look });
    look();
  }

  private upgraded(transaction = <T>(work: (tx: Tx) => Promise<T>): Promise<T> => this.transaction(work)): UpgradedStore {
    const { returnMs } = this.options.patience ?? PATIENCE;
    return {
      newest: this.newestSchema,
      oldestServed: this.rules.oldestServed,
      returnMs,
      status: () => this.engine.status(),
      schema: () => this.schema(),
      read: (work) => this.readReplica(work),
      caughtUp: () => this.barrier.within(this.electionMs),
      transaction,
      step: (version) => this.step(version),
      waiting: (members) => this.options.onWaiting?.(members),
      pause: () => pause(UPGRADE_PAUSE_MS),
    };
  }

  private async step(version: number): Promise<void> {
    await this.engine.propose(encodeCommand({ kind: 'schema', version, nowMs: this.options.nowMs }));
    // What was accepted may be lost; a step that comes by twice is taken once.
    const againMs = performance.now() + (this.options.patience ?? PATIENCE).repeatMs;
    while (this.schema() < version && performance.now() < againMs && !this.isClosed) await pause(1);
  }

  private schema(): number {
    return this.readReplica(() => schemaVersion(this.replica.reader));
  }

  private get rules(): StoreRules {
    return this.options.rules ?? STORE_RULES;
  }

  private unavailable(): Fault {
    if (this.failure !== undefined) return this.failure;
    const why = whyUnavailable(this.engine.status(), (member) => this.nameOf(member));
    return new Fault('unavailable', `${CLUSTER_NOT_ASKED}: ${why}`, detailOf(this.engine.status()));
  }

  /** What operators call a member. */
  private nameOf(member: string): string {
    return this.failure === undefined ? this.readNow((view) => memberName(view, member)) : member;
  }

  private checkOpen(): void {
    if (this.failure !== undefined) throw this.failure;
    if (this.isClosed && this.running.size === 0) throw closedFault();
  }
}

const UPGRADE_PAUSE_MS = 250;

const appliedSchema = remembered(schemaVersion);

const closedFault = (): Fault => new Fault('unavailable', 'The database is closed');

const shapeOf = (connection: Connection): unknown => connection.raw.pragma('schema_version', { simple: true });
