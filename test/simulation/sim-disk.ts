import {
  type HardState,
  type LogEntry,
  type LogIndex,
  type LogPosition,
  type Membership,
  type MembershipAt,
  type RecoveredState,
  type SnapshotMeta,
  type TermRun,
} from '@incus/cluster/raft/types.js';
import type { SnapshotChunk } from '@incus/cluster/raft/ready.js';
import { decodeCommand, encodeCommand, type Replica } from './replica.js';
import type { Seeded } from './seeded.js';

/** One write as the log file sees it; a crash keeps any prefix of what was not synced. */
export type DiskWrite =
  | { readonly kind: 'hard-state'; readonly hardState: HardState }
  | { readonly kind: 'entry'; readonly entry: LogEntry }
  | { readonly kind: 'stage'; readonly chunk: SnapshotChunk }
  | { readonly kind: 'install'; readonly snapshot: SnapshotMeta; readonly content: Replica }
  | { readonly kind: 'snapshot'; readonly snapshot: SnapshotMeta; readonly content: Replica }
  | { readonly kind: 'compact'; readonly upTo: LogPosition; readonly membership: Membership }
  | { readonly kind: 'replica'; readonly content: Replica };

/** What a driver does when a start reads something else than was written. Only the first is right. */
export type OnDamage =
  /** The member does not start. */
  | 'refuse'
  /** It is taken for the torn end of the last write: a shortened history. */
  | 'cut'
  /** There are no checksums. */
  | 'believe';

type Damage = { readonly kind: 'hard-state' } | { readonly kind: 'snapshot' } | { readonly kind: 'entry'; readonly index: LogIndex };

/** The start found something else than was written. */
export class DamagedDisk extends Error {
  override readonly name = 'DamagedDisk';
}

/** What survives a crash. Everything is rebuilt from the writes that reached it, as the real log is from its records. */
export class SimDisk {
  hardState: HardState = { term: 0, votedFor: undefined, commit: 0 };
  entries: LogEntry[] = [];
  base: LogPosition = { term: 0, index: 0 };
  baseMembership: Membership;
  snapshot: { readonly meta: SnapshotMeta; readonly content: Replica };
  staged: { readonly snapshot: SnapshotMeta; data: Uint8Array } | undefined;
  replica: Replica;
  private damage: Damage | undefined;
  /** Written, not synced. */
  private pending: DiskWrite[] = [];

  constructor(membership: Membership, empty: Replica) {
    this.baseMembership = membership;
    this.replica = empty;
    this.snapshot = { meta: { index: 0, term: 0, membership, bytes: 0, digest: '' }, content: empty };
  }

  write(writes: readonly DiskWrite[]): void {
    this.pending.push(...writes);
  }

  sync(): void {
    for (const write of this.pending) this.take(write);
    this.pending = [];
  }

  /** Power is cut: some of what was not synced got there nevertheless, in order, the rest did not. */
  crash(random: Seeded): void {
    for (const write of this.pending.slice(0, random.below(this.pending.length + 1))) this.take(write);
    this.pending = [];
  }

  /**
   * Bits flip in something that was safely on disk. That a checksum tells is taken for granted here and shown by the tests of the
   * log; as there, damage to the last entry is left out: nobody can tell it from a torn write.
   */
  rot(random: Seeded): void {
    const commands = this.entries.slice(0, -1).filter(({ payload }) => payload.kind === 'command');
    const choices: Damage[] = [];
    if (this.hardState.votedFor !== undefined) choices.push({ kind: 'hard-state' });
    if (this.snapshot.meta.index > 0) choices.push({ kind: 'snapshot' });
    if (commands.length > 0) choices.push({ kind: 'entry', index: random.pick(commands).index });
    if (choices.length > 0) this.damage = random.pick(choices);
  }

  termAt(index: LogIndex): number | undefined {
    if (index === this.base.index) return this.base.term;
    return this.entries[index - this.base.index - 1]?.term;
  }

  read(from: LogIndex, bytesMax: number): readonly LogEntry[] {
    if (from <= this.base.index) return [];
    const entries: LogEntry[] = [];
    let bytes = 0;
    for (let entry = this.entries[from - this.base.index - 1]; entry !== undefined && (entries.length === 0 || bytes < bytesMax);) {
      entries.push(entry);
      bytes += 64;
      entry = this.entries[entry.index - this.base.index];
    }
    return entries;
  }

  /** @throws DamagedDisk, with `refuse`. */
  recover(onDamage: OnDamage): RecoveredState {
    if (this.damage !== undefined) {
      if (onDamage === 'refuse') throw new DamagedDisk(`damaged: ${this.damage.kind}`);
      this.misread(this.damage, onDamage);
      this.damage = undefined;
    }
    const terms: TermRun[] = [];
    const memberships: MembershipAt[] = [{ index: this.base.index, membership: this.baseMembership }];
    for (const { index, term, payload } of this.entries) {
      if (terms.at(-1)?.term !== term) terms.push({ from: index, term });
      if (payload.kind === 'membership') memberships.push({ index, membership: payload.membership });
    }
    const applied = Math.max(this.replica.index, this.snapshot.meta.index);
    // Only what is needed is read into memory at the start.
    const entries = this.entries.filter((entry) => entry.index > applied);
    return {
      hardState: this.hardState,
      snapshot: this.snapshot.meta,
      base: this.base,
      terms,
      memberships,
      entries: entries.length > 0 ? entries : this.entries.slice(-1),
      olderBytes: 48 * (this.entries.length - Math.max(1, entries.length)),
      applied,
      staged: this.staged === undefined ? undefined : { snapshot: this.staged.snapshot, offset: this.staged.data.length },
    };
  }

  private misread(damage: Damage, how: 'cut' | 'believe'): void {
    const { meta, content } = this.snapshot;
    if (damage.kind === 'hard-state') {
      const term = Math.max(this.base.term, this.entries.at(-1)?.term ?? 0);
      this.hardState = { term: how === 'cut' ? term : this.hardState.term, votedFor: undefined, commit: 0 };
    } else if (damage.kind === 'snapshot') {
      if (how === 'believe') this.snapshot = { meta, content: content.flipped() };
    } else if (how === 'believe') {
      this.entries = this.entries.map((entry) => (entry.index === damage.index ? flipped(entry) : entry));
    } else {
      this.entries.length = damage.index - this.base.index - 1;
      if (this.replica.index >= damage.index) this.replica = content;
      if (meta.index < damage.index) return;
      this.entries = [];
      this.base = { index: meta.index, term: meta.term };
      this.baseMembership = meta.membership;
    }
  }

  private take(write: DiskWrite): void {
    switch (write.kind) {
      case 'hard-state':
        this.hardState = write.hardState;
        return;
      case 'entry': {
        const { entry } = write;
        if (entry.index <= this.base.index || entry.index > this.base.index + this.entries.length + 1)
          throw new Error(`a gap on disk before ${entry.index}`);
        this.entries.length = entry.index - this.base.index - 1;
        this.entries.push(entry);
        return;
      }
      case 'stage': {
        const { snapshot, offset, data } = write.chunk;
        const before = offset === 0 ? new Uint8Array() : this.staged?.data;
        if (before?.length !== offset) throw new Error(`a gap in the staged snapshot before ${offset}`);
        this.staged = { snapshot, data: Uint8Array.of(...before, ...data) };
        return;
      }
      case 'install':
        this.staged = undefined;
        this.snapshot = { meta: write.snapshot, content: write.content };
        this.replica = write.content;
        this.base = { index: write.snapshot.index, term: write.snapshot.term };
        this.baseMembership = write.snapshot.membership;
        this.entries = [];
        return;
      case 'snapshot':
        // Begun before a newer one was installed.
        if (write.snapshot.index < this.snapshot.meta.index) return;
        this.snapshot = { meta: write.snapshot, content: write.content };
        return;
      case 'compact':
        this.entries = this.entries.filter((entry) => entry.index > write.upTo.index);
        this.base = write.upTo;
        this.baseMembership = write.membership;
        return;
      case 'replica':
        this.replica = write.content;
        return;
    }
  }
}

function flipped(entry: LogEntry): LogEntry {
  if (entry.payload.kind !== 'command') return entry;
  const command = decodeCommand(entry.payload.command);
  return { ...entry, payload: { kind: 'command', command: encodeCommand({ ...command, value: command.value ^ 1024 }) } };
}
