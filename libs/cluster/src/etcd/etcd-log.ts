import { Fault, messageOf } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import type {
  LogMeasurements,
  LogMemberId,
  LogMembershipChange,
  LogService,
  LogServiceState,
  LogSink,
  LogStatus,
  ProposalFate,
  ReplicatedLog,
} from '../ports/replicated-log.js';
import { FolderLock } from '../runtime/log/folder-lock.js';
import { refusalFault } from '../runtime/refusal-faults.js';
import { Measurements } from '../runtime/worker/measurements.js';
import { significant } from '../runtime/worker/status-teller.js';
import { probeOfFolder, StallWatch } from '../runtime/log/stall-watch.js';
import { readAlarms } from './alarms.js';
import { Compactor } from './compactor.js';
import { Connector } from './connector.js';
import { keepCompact, keepConnected, keepPresent } from './duties.js';
import { type ConnectEtcd, type Etcd, isRefusal } from './etcd-api.js';
import type { EtcdFolder } from './etcd-folder.js';
import { Follower } from './follower.js';
import type { Keys } from './layout.js';
import { openSession } from './open-session.js';
import { Presence } from './presence.js';
import { changeMembership, prepareAppend, transferLeadership } from './requests.js';
import type { Session } from './session.js';
import { Signal } from './signal.js';
import { StatusBoard } from './status-board.js';
import { ETCD_TUNING, type EtcdTuning, SECOND_MS } from './tuning.js';

/** For each of the two last calls of a member that stops. */
const FAREWELL_MS = 500;

export interface EtcdLogOptions {
  readonly folder: EtcdFolder;
  readonly connect: ConnectEtcd;
  /** The other members by this member's database. They stay members if that database replaces the log. */
  readonly others: readonly LogMemberId[];
  /** `start` fails unless etcd can be used. Otherwise the log keeps trying in the background. */
  readonly mustConnect: boolean;
  readonly tuning?: Partial<EtcdTuning>;
  /** The member cannot go on, and the process has to end. Called once at most. */
  readonly onFatal: (fault: Fault) => void;
  /** For the operator: a failure that the log retries. */
  readonly onWarning: (message: string) => void;
}

/** The engine that keeps the log in etcd. See `DESIGN.md` beside this file. */
export class EtcdLog implements ReplicatedLog {
  readonly service: LogService = { certificates: () => this.options.folder.certificates(), inspect: () => this.inspect() };
  private readonly self: LogMemberId;
  private readonly tuning: EtcdTuning;
  private readonly changes = new Signal();
  private readonly measured = new Measurements();
  private readonly presence: Presence;
  private readonly board: StatusBoard;
  private readonly connector: Connector;
  private readonly stalls: StallWatch;
  private readonly listeners = new Set<(status: LogStatus) => void>();
  private started: { readonly sink: LogSink; readonly follower: Follower; readonly lock: FolderLock } | undefined;
  private running: Promise<void> = Promise.resolve();
  private ticks: NodeJS.Timeout | undefined;
  private told = { status: '', leader: '', problem: '' };
  private readonly room = { database: true, folder: true, isMade: false };
  private barrier: Promise<boolean> | undefined;
  private failure: Fault | undefined;
  private closing: Promise<void> | undefined;

  constructor(private readonly options: EtcdLogOptions) {
    this.self = options.folder.identity().self;
    this.tuning = { ...ETCD_TUNING, ...options.tuning };
    this.presence = new Presence(this.self, this.tuning);
    this.board = new StatusBoard(this.self, this.presence, this.tuning.leaseSeconds * 1000);
    this.stalls = new StallWatch(probeOfFolder(options.folder.path), () => void (this.presence.isStalled = this.stalls.isStalled));
    this.connector = new Connector(options.folder, options.connect, {
      serve: (etcd, keys, connected) => this.serve(etcd, keys, connected),
      failed: (problem) => this.noteProblem(problem),
    });
  }

  /** @throws Fault `precondition`: the directory is in use; `unavailable`: see `mustConnect` */
  async start(sink: LogSink): Promise<void> {
    invariant(this.started === undefined, 'a log is started once');
    const { folder, mustConnect } = this.options;
    const lock = FolderLock.take(folder.file('lock'));
    const follower = new Follower(sink, folder, this.measured, {
      failed: (fault) => this.fail(fault),
      noteRoom: (isThere) => this.setRoom('folder', isThere),
    });
    this.started = { sink, follower, lock };
    this.board.isStopped = folder.has('removed');
    if (this.board.isStopped) return;
    this.ticks = setInterval(() => this.tick(), this.tuning.beatMs).unref();
    this.running = this.connector.run();
    const hasFailed = (): boolean => this.told.problem !== '' || this.board.isStopped;
    if (mustConnect) await this.requireSession(hasFailed);
    // A database that has to be replaced is better replaced before it is read.
    const isReady = ({ session } = this.board): boolean =>
      session !== undefined && (!session.has(this.self) || follower.hasReached(session, 0));
    await this.changes.until(() => isReady() || hasFailed(), SECOND_MS);
  }

  private async requireSession(hasFailed: () => boolean): Promise<void> {
    while (this.board.session === undefined && !hasFailed()) await this.changes.next();
    if (this.board.session !== undefined) return;
    const { problem } = this.board;
    await this.close();
    throw new Fault('unavailable', `The cluster log cannot be opened: ${problem}`);
  }

  async propose(command: Uint8Array): Promise<ProposalFate> {
    this.checkOpen();
    if (command.length > this.tuning.commandBytesMax) return 'too-large';
    const session = this.usable();
    if (session === undefined || this.presence.isOverQuota || (this.presence.isFull && !this.room.isMade)) return 'refused';
    let isSent = false;
    try {
      const append = await prepareAppend(session, command, this.self);
      if (append === undefined) return 'refused';
      isSent = true;
      const sentMs = performance.now();
      const revision = await session.etcd.txn(append.compare, append.success, SECOND_MS);
      this.measured.synced((performance.now() - sentMs) / 1000);
      return revision === undefined ? 'refused' : 'accepted';
    } catch (error) {
      if (isRefusal(error, 'too-large')) return 'too-large';
      // etcd may have applied the write that crossed its quota, although it answers with this error.
      if (isRefusal(error, 'no-space')) this.presence.isOverQuota = true;
      return isSent ? 'unknown' : 'refused';
    }
  }

  async readBarrier(): Promise<boolean> {
    this.barrier ??= this.beginBarrier(this.checkOpen());
    return this.barrier;
  }

  status(): LogStatus {
    return this.board.status(this.started?.follower);
  }

  onStatus(listener: (status: LogStatus) => void): () => void {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }

  async change(change: LogMembershipChange): Promise<void> {
    await changeMembership(await this.current(), change);
  }

  async transferLeadership(to: LogMemberId): Promise<void> {
    await transferLeadership(await this.current(), to);
  }

  /** Members reach only etcd, so there are no addresses to keep. */
  async setPeers(): Promise<void> {
    this.checkOpen();
  }

  noteRoom(isThere: boolean): void {
    this.setRoom('database', isThere);
  }

  announce(note: string): void {
    this.presence.note = note;
    this.publish();
  }

  acceptWhileFull(isAccepting: boolean): void {
    this.room.isMade = isAccepting;
  }

  async measurements(): Promise<LogMeasurements> {
    return this.measured.now();
  }

  close(): Promise<void> {
    this.closing ??= this.end();
    return this.closing;
  }

  /** An idle member writes nothing, so only this tells it of the quota. */
  private async inspect(): Promise<LogServiceState> {
    const { alarms, ...state } = await readAlarms(this.usable()?.etcd);
    if (alarms.includes('NOSPACE')) {
      this.presence.isOverQuota = true;
      this.publish();
    }
    return {
      ...state,
      problem: this.status().external?.problem ?? (alarms.length > 0 ? `etcd has the alarm ${alarms.join(', ')}` : undefined),
    };
  }

  private async end(): Promise<void> {
    const session = this.usable();
    if (session !== undefined) await this.changes.until(() => this.presence.isPublished(session) || session.isOver(), FAREWELL_MS);
    await this.disconnect();
    await this.running;
    await this.started?.follower.idle();
    await this.stalls.idle();
    this.listeners.clear();
    try {
      this.options.folder.close();
    } finally {
      this.started?.lock.release();
    }
  }

  private async disconnect(): Promise<void> {
    clearInterval(this.ticks);
    this.ticks = undefined;
    const { session } = this.board;
    // A lease that is not revoked expires.
    if (session?.isOver() === false) await this.presence.release(session, FAREWELL_MS).catch(() => undefined);
    this.connector.stop();
    session?.end(new Error('the cluster log is closed'));
    this.publish();
  }

  /** Runs for as long as one connection works. @throws Why it ended. */
  private async serve(etcd: Etcd, keys: Keys, connected: () => void): Promise<void> {
    invariant(this.started !== undefined, 'a log is started before it connects');
    const { sink, follower } = this.started;
    const { folder, others, onWarning } = this.options;
    const session = await openSession({ etcd, keys, changes: this.changes }, { sink, folder, follower, others, onWarning });
    if (this.ticks === undefined) return;
    connected();
    if (this.told.problem !== '') onWarning('etcd can be used again');
    this.told = { ...this.told, leader: '', problem: '' };
    this.board.session = session;
    this.board.endedAtMs = undefined;
    session.watch(() => this.publish());
    this.publish();
    const isActive = (): boolean => this.ticks !== undefined && session.has(this.self);
    const duties = [
      keepConnected(session, this.presence, this.tuning),
      keepPresent(session, this.presence, isActive),
      keepCompact(session, new Compactor(sink, folder, this.measured, this.tuning), {
        isInCharge: () => this.presence.leads(session) && follower.hasReached(session, session.snapshot.index),
        onWarning,
      }),
    ].map((duty) => duty.catch((error: unknown) => (error instanceof Fault ? this.fail(error) : session.end(error))));
    while (!session.isOver() && !session.has(this.self)) await this.changes.next();
    void follower.follow(session);
    while (!session.isOver()) await this.changes.next();
    this.board.endedAtMs = performance.now();
    this.board.problem = `the connection to etcd was lost (${messageOf(session.failure)})`;
    await Promise.all(duties);
    throw session.failure;
  }

  private noteProblem(problem: string): void {
    this.board.problem = problem;
    if (problem !== this.told.problem && this.ticks !== undefined) this.options.onWarning(problem);
    this.told.problem = problem;
    this.publish();
  }

  private tick(): void {
    const { applied, last } = this.status();
    this.stalls.check(applied, last);
    this.publish();
  }

  private publish(): void {
    const { session } = this.board;
    // Only members follow the log, so a server with a position was one.
    if (session?.has(this.self) === false && this.started?.follower.position !== undefined) this.noteRemoval();
    try {
      this.board.refresh();
    } catch (error) {
      session?.end(error);
    }
    this.changes.notify();
    const status = this.status();
    const leader = `${status.leader} ${status.term}`;
    if (status.leader !== undefined && leader !== this.told.leader && this.closing === undefined) {
      this.told.leader = leader;
      this.measured.sawTerm(status.term);
      this.started?.sink.leaderChanged();
    }
    const text = `${significant(status)} ${status.external?.problem}`;
    if (text === this.told.status) return;
    this.told.status = text;
    for (const listener of this.listeners) listener(status);
  }

  private noteRemoval(): void {
    if (this.board.isStopped) return;
    this.board.isStopped = true;
    try {
      this.options.folder.set('removed');
    } catch (error) {
      this.options.onWarning(`could not record the removal of this member: ${messageOf(error)}`);
    }
    void this.disconnect();
  }

  /** One for all callers of this turn: the question leaves after the last of them. */
  private async beginBarrier(follower: Follower): Promise<boolean> {
    const deadlineMs = performance.now() + SECOND_MS;
    const leftMs = (): number => deadlineMs - performance.now();
    await new Promise((resolve) => setImmediate(resolve));
    await this.changes.until(() => this.usable() !== undefined || this.ticks === undefined, leftMs());
    this.barrier = undefined;
    const session = this.usable();
    const index = await session?.readHead(leftMs()).catch(() => undefined);
    if (session === undefined || index === undefined) return false;
    await this.changes.until(() => follower.hasReached(session, index) || session.isOver(), leftMs());
    return follower.hasReached(session, index);
  }

  private usable(): Session | undefined {
    const { session, isStopped } = this.board;
    return isStopped || session?.isOver() !== false || !session.has(this.self) || this.presence.hasTwin(session) ? undefined : session;
  }

  /** A session that has seen the latest membership. */
  private async current(): Promise<Session> {
    this.checkOpen();
    if (this.board.isStopped) throw refusalFault('stopped');
    await this.changes.until(() => this.usable() !== undefined, SECOND_MS);
    const session = this.usable();
    if (session !== undefined && !this.presence.isOverQuota && (await session.catchUpWithMembers())) return session;
    const why = this.status().external?.problem ?? 'etcd does not answer';
    throw new Fault('unavailable', `The membership cannot be changed now: ${why}`, { reason: 'not-ready' });
  }

  private setRoom(part: 'database' | 'folder', isThere: boolean): void {
    if (this.room[part] === isThere) return;
    this.room[part] = isThere;
    this.presence.isFull = !this.room.database || !this.room.folder;
    this.publish();
  }

  private fail(fault: Fault): void {
    if (this.failure !== undefined) return;
    this.failure = fault;
    this.board.isStopped = true;
    void this.disconnect();
    if (this.closing === undefined) this.options.onFatal(fault);
  }

  private checkOpen(): Follower {
    invariant(this.started !== undefined, 'a log is started before it is used');
    if (this.failure !== undefined) throw this.failure;
    if (this.closing !== undefined) throw new Fault('unavailable', 'The cluster log is closed');
    return this.started.follower;
  }
}
