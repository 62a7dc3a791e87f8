import { Inject, Injectable } from '@nestjs/common';
import { conflict, notFound } from '@incus/base/fault.js';
import type { LockWait } from '@incus/base/locks.js';
import { coded } from '@incus/base/standard-refusal.js';
import { findVolumeById, type StorageVolumeRecord, type VolumeKey } from '@incus/db/repositories/storage/storage-volume-rows.js';
import type { Store } from '@incus/db/store/store.js';
import { OrderedLocks } from '../../core/changes/ordered-locks.js';
import { Journal } from '../../core/changes/journal.js';
import { LOCK_TIMEOUT_MS, type LockDeadline, lockWait } from '../../core/changes/lock-wait.js';
import { type DiskReader, NbdLock } from '../../core/changes/nbd-lock.js';
import { volumeSubject } from '../../core/changes/records.js';
import { Recovery } from '../../core/changes/recovery.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { nested } from '../core/nested.js';
import { NewWriters } from './new-writers.js';
import { DaemonVolumes } from './daemon-storage-volumes.js';

/** With an ID it is a volume that exists. Without one it is only a name. */
type Locked = Pick<VolumeKey, 'pool' | 'project' | 'type' | 'name'> & Partial<Pick<StorageVolumeRecord, 'id' | 'nodeId'>>;

export interface VolumeLockOptions extends LockDeadline {
  /** Names work that interrupts a backup or replication that reads the volume. Other work waits briefly, and is then refused. */
  readonly urgent?: string;
  /** The work does not change the volume's disk, and runs beside such a reader. */
  readonly onlyReads?: boolean;
  /** The work deletes or releases the volume, so it also runs if an earlier change cannot be recovered, or the row is gone. */
  readonly givesUp?: boolean;
}

const keyOf = ({ pool, project, type, name }: Locked): string => [pool, project, type, name].join('/');

const waitFor = ({ pool, project, name }: Locked, deadline: LockDeadline): LockWait =>
  lockWait({ ...deadline, disks: () => [{ pool, project, name }] }, () =>
    conflict(`Volume "${name}" is busy with a backup or another operation`),
  );

/**
 * Serializes the changes of a custom volume and its snapshots. Taking a lock recovers the volume's pending changes, and fails if the volume
 * was renamed, moved or deleted during the wait.
 */
@Injectable()
export class VolumeLocks {
  readonly newWriters = new NewWriters();
  private readonly locks = new OrderedLocks('volume');
  private readonly nbdLocks = new Map<string, NbdLock>();

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(Journal) private readonly journal: Journal,
    @Inject(Recovery) private readonly recovery: Recovery,
    @Inject(DaemonVolumes) readonly daemonVolumes: DaemonVolumes,
  ) {}

  run<T>(volume: Locked, work: () => Promise<T>, options: VolumeLockOptions = {}): Promise<T> {
    const locked = async (): Promise<T> => {
      await this.requireNoNbd(volume, options);
      const subjects = volume.type === 'custom' ? [volumeSubject(volume)] : [];
      await (options.givesUp === true ? this.recovery.ofSubjects(subjects) : this.recovery.beforeUse(...subjects));
      if (options.givesUp !== true) this.requireInPlace(volume);
      return work();
    };
    return this.locks.run(keyOf(volume), locked, waitFor(volume, options));
  }

  /** Always locks in the same order, to avoid a deadlock. */
  runAll<T>(volumes: readonly Locked[], work: () => Promise<T>, options?: VolumeLockOptions): Promise<T> {
    const sorted = [...new Map(volumes.map((volume) => [keyOf(volume), volume]))].sort(([a], [b]) => (a < b ? -1 : 1));
    return nested(sorted, ([, volume], inner) => this.run(volume, inner, options), work);
  }

  forRecovery(volume: Locked, work: () => Promise<void>): Promise<void> {
    return this.locks.run(keyOf(volume), work, waitFor(volume, { timeoutMs: LOCK_TIMEOUT_MS }));
  }

  /** For uses that hold no lock, such as file access and attaching. Waits for a rename, a move or a restore that may still be undone. */
  async beforeUse(volume: Locked): Promise<void> {
    const subject = volumeSubject(volume);
    const isUndecided = this.journal
      .list('volume-restore', 'volume-rename')
      .some(
        (one) =>
          volumeSubject(one.volume) === subject && (one.kind === 'volume-rename' ? this.journal.isOpen(one) : one.decidedBy !== undefined),
      );
    await (isUndecided ? this.run(volume, () => Promise.resolve()) : this.recovery.beforeUse(subject));
  }

  /** Refuses all further locks until it is released. Call it while holding the volume's lock. */
  lockForNbd(volume: Locked, reader?: DiskReader): NbdLock {
    const lock = new NbdLock(`Volume "${volume.name}"`, reader);
    this.nbdLocks.set(keyOf(volume), lock);
    void lock.released.then(() => this.nbdLocks.delete(keyOf(volume)));
    return lock;
  }

  /** @throws Fault `conflict` while an NBD client or a reader has the volume to itself */
  async requireNoNbd(volume: Locked, { urgent, onlyReads = false }: VolumeLockOptions = {}): Promise<void> {
    const lock = this.nbdLocks.get(keyOf(volume));
    if (!onlyReads || lock?.reader === undefined) await lock?.requireReleased(urgent);
  }

  private requireInPlace(volume: Locked): void {
    const { id } = volume;
    if (id === undefined) return;
    const now = this.store.readNow((view) => findVolumeById(view, id));
    if (now === undefined || keyOf(now) !== keyOf(volume)) throw notFound('Storage pool volume not found', coded('missing volume'));
    if (now.nodeId !== volume.nodeId && now.nodeId !== this.thisMember.id)
      throw conflict('The volume has moved to another cluster member. Retry');
  }
}
