import { randomInt } from 'node:crypto';
import { mkdir, readdir, rename, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import {
  type LogEntry,
  type LogIndex,
  type LogPosition,
  type MemberId,
  type Membership,
  type RecoveredState,
  type SnapshotMeta,
  type StopReason,
  type Term,
} from '../../raft/types.js';
import { SnapshotFolder } from '../snapshots/snapshot-folder.js';
import { isMissing, isNoSpace, syncFolder } from './files.js';
import { FolderLock } from './folder-lock.js';
import { type Identity, readIdentity, writeIdentity } from './identity.js';
import { SegmentedLog, type SegmentedLogOptions } from './segmented-log.js';

export type MemberDiskOptions = Omit<SegmentedLogOptions, 'salt'>;

export const DEFAULT_DISK_OPTIONS = {
  segmentBytes: 8 << 20,
  reserveBytes: 16 << 20,
  retryMs: 1_000,
} as const satisfies MemberDiskOptions;

/** What has to happen to the replica before commands are handed over. */
export type ReplicaState =
  | { readonly kind: 'fits' }
  /** It is behind the log's beginning, or belongs to another log: replace it by this file, from `LogSink.takeSnapshot`. */
  | { readonly kind: 'install'; readonly path: string; readonly snapshot: SnapshotMeta }
  /** It is ahead of the log, and nothing was ever left out of the log: empty it. */
  | { readonly kind: 'reset' };

export interface Recovered {
  readonly disk: MemberDisk;
  readonly state: RecoveredState;
  readonly replica: ReplicaState;
}

/** Entries before `applied` that are read at a start, for members that are a little behind. */
const OLDER_BYTES = 1 << 20;
const READ_BYTES = 4 << 20;

/**
 * Everything of a member that outlives its process, except the replica: `identity.json`, `lock`, `log/`, `snapshots/`.
 *
 * A snapshot takes the place of log and replica in this order, each step synced: its content has its name, its description has
 * its name (from here on it counts), the log begins after it, the store has its content. A start finishes what was begun: a
 * snapshot that the log does not contain resets the log, and a replica that is before the log's beginning is replaced.
 */
export class MemberDisk {
  private constructor(
    private readonly folder: string,
    readonly identity: Identity,
    readonly log: SegmentedLog,
    readonly snapshots: SnapshotFolder,
    private readonly lock: FolderLock,
  ) {}

  /** Whether a member was ever created here. */
  static async exists(folder: string): Promise<boolean> {
    try {
      return (await readdir(folder)).length > 0;
    } catch (error) {
      if (isMissing(error)) return false;
      throw error;
    }
  }

  /**
   * A new member, all of it or nothing. The first of a cluster begins with a membership that names it, one that joins with
   * one that names nobody.
   * @param options.base After it the log begins: the state up to there is somewhere else.
   * @throws Fault `conflict`: there is a member already.
   */
  static async create(
    folder: string,
    {
      cluster,
      member,
      membership,
      base = { index: 0, term: 0 },
    }: { readonly cluster: string; readonly member: MemberId; readonly membership: Membership; readonly base?: LogPosition },
  ): Promise<void> {
    if (await MemberDisk.exists(folder)) throw new Fault('conflict', 'This server is a member already', { folder });
    const building = `${folder}.new`;
    await rm(building, { recursive: true, force: true });
    await mkdir(building, { recursive: true, mode: 0o700 });
    const salt = randomInt(2 ** 32);
    await SegmentedLog.create(join(building, 'log'), { base, membership }, salt);
    await SnapshotFolder.open(join(building, 'snapshots'), 0);
    await writeIdentity(join(building, 'identity.json'), { cluster, member, salt, generation: 0, stopped: undefined });
    await rename(building, folder);
    await syncFolder(dirname(folder));
  }

  /**
   * A member that was removed is opened all the same, and stays stopped: so it can say what became of it.
   * @param recordedIndex What the replica contains, see `LogSink.recordedIndex`. Awaited last: meanwhile the log is read.
   * @throws Fault `precondition` when another process has it, or it forgot something; `internal` when it is damaged or an older copy.
   */
  static async open(folder: string, recordedIndex: LogIndex | Promise<LogIndex>, options: MemberDiskOptions): Promise<Recovered> {
    await identityOf(folder);
    const lock = FolderLock.take(join(folder, 'lock'));
    try {
      const identity = await identityOf(folder);
      if (identity.stopped === 'forgot') throw forgotten();
      const snapshots = await SnapshotFolder.open(join(folder, 'snapshots'), options.retryMs);
      const log = await SegmentedLog.open(join(folder, 'log'), { ...options, salt: identity.salt });
      try {
        const generation = await nextGeneration(folder, identity, log);
        const disk = new MemberDisk(folder, { ...identity, generation }, log, snapshots, lock);
        return { disk, ...(await disk.recover(await recordedIndex)) };
      } catch (error) {
        await log.close();
        throw error;
      }
    } catch (error) {
      lock.release();
      throw error;
    }
  }

  /**
   * What is staged becomes the newest snapshot and the log begins after it. The store still has to be given the file.
   * @returns Its path. Undefined: the bytes are not what they should be, and were thrown away.
   */
  async install(snapshot: SnapshotMeta): Promise<string | undefined> {
    if (!(await this.snapshots.commit(snapshot))) return undefined;
    await this.log.reset(position(snapshot), snapshot.membership);
    return this.snapshots.pathOf(snapshot);
  }

  /**
   * Makes a snapshot of a file that the store wrote to `snapshots.pathToWrite()`.
   * @returns Undefined: something newer was installed meanwhile, and the file is gone.
   */
  async adopt(path: string, index: LogIndex): Promise<SnapshotMeta | undefined> {
    const term = this.log.outline.termAt(index);
    if (term === undefined) {
      await rm(path, { force: true });
      return undefined;
    }
    return this.snapshots.adopt(path, { index, term }, this.log.outline.membershipAt(index));
  }

  /** The core stopped: the member never takes part again on this disk. @param farewell What it was told, for its operator. */
  retire(reason: StopReason, farewell?: string): Promise<void> {
    return writeIdentity(join(this.folder, 'identity.json'), { ...this.identity, stopped: reason, farewell });
  }

  /** True: no snapshot reaches the log, so a member that is far behind cannot be helped. Take one soon. */
  get lacksSnapshot(): boolean {
    return (this.snapshots.newest()?.index ?? 0) < this.log.base.index;
  }

  /** What waits for room on a full disk fails from now on: whoever stops must not wait for that too. */
  async stopWaiting(): Promise<void> {
    this.snapshots.stopWaiting();
    await this.log.stopWaiting();
  }

  async close(): Promise<void> {
    try {
      await this.snapshots.close();
      await this.log.close();
    } finally {
      // Whatever failed: it may be this very process that opens the directory next.
      this.lock.release();
    }
  }

  private async recover(recordedIndex: LogIndex): Promise<Omit<Recovered, 'disk'>> {
    const { log, snapshots } = this;
    const newest = snapshots.newest();
    if (newest !== undefined) await this.finishInstallation(newest);
    const fits = recordedIndex >= log.base.index && recordedIndex <= log.last.index;
    const replica: ReplicaState = fits ? { kind: 'fits' } : await this.replaced(recordedIndex);
    const applied = replica.kind === 'fits' ? recordedIndex : replica.kind === 'install' ? replica.snapshot.index : 0;
    const { base, membership } = log.outline;
    const entries = await this.entriesFrom(this.firstInMemory(applied));
    return {
      replica,
      state: {
        hardState: log.hardState,
        // Nothing to send, but a place to go on from: see `lacksSnapshot`.
        snapshot:
          this.lacksSnapshot || newest === undefined ? { ...base, membership, bytes: 0, digest: '' } : (snapshots.newest() ?? newest),
        base,
        terms: log.outline.terms(),
        memberships: log.outline.memberships(),
        entries,
        olderBytes: log.outline.bytesUpTo((entries[0]?.index ?? log.last.index + 1) - 1),
        applied,
        staged: snapshots.staged(),
        stopped: this.identity.stopped,
      },
    };
  }

  /** A snapshot that the log does not contain came from a leader; the crash came before the log began after it. */
  private async finishInstallation(newest: SnapshotMeta): Promise<void> {
    const { log } = this;
    if (newest.index < log.base.index || log.outline.termAt(newest.index) === newest.term) return;
    // The term is written before anything of that term is staged.
    if (log.hardState.term < newest.term) throw olderCopy('the log is older than its snapshot');
    // Damaged meanwhile: the log is as good as before it, and the leader sends another.
    if (!(await this.snapshots.isWhole(newest))) return;
    await log.reset(position(newest), newest.membership);
  }

  private async replaced(recordedIndex: LogIndex): Promise<ReplicaState> {
    for (;;) {
      const snapshot = this.snapshots.newest();
      if (snapshot === undefined || snapshot.index < this.log.base.index) break;
      if (await this.snapshots.isWhole(snapshot)) return { kind: 'install', path: this.snapshots.pathOf(snapshot), snapshot };
    }
    if (this.log.base.index > 0) throw damagedSnapshot();
    return recordedIndex === 0 ? { kind: 'fits' } : { kind: 'reset' };
  }

  private firstInMemory(applied: LogIndex): LogIndex {
    const { outline } = this.log;
    let first = Math.min(applied + 1, outline.last.index);
    for (let bytes = 0; first > outline.first && bytes < OLDER_BYTES; first--) bytes += outline.placeOf(first - 1)?.bytes ?? 0;
    return Math.max(first, outline.first);
  }

  private async entriesFrom(first: LogIndex): Promise<readonly LogEntry[]> {
    const entries: LogEntry[] = [];
    for (let next = first; next <= this.log.last.index;) {
      const some = await this.log.read(next, READ_BYTES);
      if (some.length === 0) break;
      for (const entry of some) entries.push(entry);
      next += some.length;
    }
    return entries;
  }
}

async function identityOf(folder: string): Promise<Identity> {
  const identity = await readIdentity(join(folder, 'identity.json'));
  if (identity !== undefined) return identity;
  const isEmpty = !(await MemberDisk.exists(folder));
  throw new Fault(
    isEmpty ? 'not-found' : 'internal',
    isEmpty
      ? 'This server is not a member of a cluster'
      : "The file with this member's place in the cluster is missing; restore it from a backup",
    { folder },
  );
}

/** The log first: a crash in between leaves it one ahead, which is nothing to worry about. */
async function nextGeneration(folder: string, identity: Identity, log: SegmentedLog): Promise<number> {
  if (log.generation < identity.generation) throw olderCopy('the log is older than the rest');
  if (log.generation > identity.generation + 1) throw olderCopy('the file identity.json is older than the log');
  const generation = identity.generation + 1;
  // Without room this start is not counted: that only makes a copy from before it harder to notice.
  if (log.isFull) return identity.generation;
  await log.started(generation);
  try {
    await writeIdentity(join(folder, 'identity.json'), { ...identity, generation });
  } catch (error) {
    // The next start has the same number, and the log stays one ahead: a full disk keeps nobody from starting.
    if (!isNoSpace(error)) throw error;
  }
  return generation;
}

const position = ({ index, term }: { readonly index: LogIndex; readonly term: Term }) => ({ index, term });

/** Only one of two servers with the same identity may continue, and only the operator knows which. */
const FORGETFUL =
  'If no other server has its identity, remove its log directory and start the daemon again: the other members send it a new log';

const forgotten = (): Fault =>
  new Fault('precondition', `This member's disk lacks acknowledged log entries: it is an older copy, or it lost writes. ${FORGETFUL}`, {
    reason: 'forgot',
  });

const olderCopy = (why: string): Fault =>
  new Fault(
    'internal',
    `This member's disk is an older copy, or parts of it are: ${why}. It may have lost its vote and acknowledged log entries. ${FORGETFUL}`,
  );

const damagedSnapshot = (): Fault =>
  new Fault(
    'internal',
    'The database cannot be rebuilt: the snapshot that the cluster log begins after is missing or damaged. Where other members vote they give this one another log when it starts; a single one is restored from a backup',
    { reason: 'damaged' },
  );
