import { Inject, Injectable } from '@nestjs/common';
import { conflict, type Fault } from '@incus/base/fault.js';
import { KeyedTurns } from '@incus/base/keyed-turns.js';
import { quote } from '@incus/api/values/go-text.js';
import type { VolumeKey } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import { type DiskReader, NbdLock } from '../core/nbd-lock.js';
import { VolumeRecovery } from './volume-recovery.js';
import { nested } from '../core/nested.js';

type Turn = Pick<VolumeKey, 'pool' | 'project' | 'type' | 'name'>;

/** How work deals with a backup or replication that reads the volume. Default: it waits briefly, and is then refused. */
export interface ReaderPolicy {
  /** Names the work, which interrupts the reader. */
  readonly urgent?: string;
  /** The work does not change the volume's disk, and runs beside the reader. */
  readonly onlyReads?: boolean;
}

const keyOf = ({ pool, project, type, name }: Turn): string => [pool, project, type, name].join('/');
const unfinished = ({ name }: Turn): Fault =>
  conflict(`An earlier restore of dependent volume ${quote(name)} could not be completed. See the daemon's log`);

/**
 * Serializes the changes of a custom volume and its snapshots, so that no snapshot is taken during a restore.
 * Each turn first completes what an earlier failure left unfinished, so that no restart is needed.
 */
@Injectable()
export class VolumeTurns {
  private readonly turns = new KeyedTurns();
  private readonly nbdLocks = new Map<string, NbdLock>();

  constructor(@Inject(VolumeRecovery) private readonly recovery: VolumeRecovery) {}

  run<T>(volume: Turn, work: () => Promise<T>, policy: ReaderPolicy = {}): Promise<T> {
    return this.turns.run(keyOf(volume), async () => {
      await this.requireNoNbd(volume, policy);
      if (volume.type === 'custom') await this.recovery.recover(volume);
      return work();
    });
  }

  /** Refuses all further turns until the lock is released. Called within the volume's turn. */
  lockForNbd(volume: Turn, reader?: DiskReader): NbdLock {
    const lock = new NbdLock(`Volume "${volume.name}"`, reader);
    this.nbdLocks.set(keyOf(volume), lock);
    void lock.released.then(() => this.nbdLocks.delete(keyOf(volume)));
    return lock;
  }

  /** @throws Fault `conflict` while an NBD client or a reader has the volume to itself */
  async requireNoNbd(volume: Turn, { urgent, onlyReads = false }: ReaderPolicy = {}): Promise<void> {
    const lock = this.nbdLocks.get(keyOf(volume));
    if (!onlyReads || lock?.reader === undefined) await lock?.requireReleased(urgent);
  }

  /** See `InstanceVolumes.settleDependents`. */
  async settleRestores(instanceId: number): Promise<void> {
    await this.runAll(this.recovery.undecidedRestores(instanceId), () => Promise.resolve(), { urgent: 'restore' });
    const [left] = this.recovery.undecidedRestores(instanceId);
    if (left !== undefined) throw unfinished(left);
  }

  /** For file access, which takes no turn. */
  async settleRestoreOf(volume: Turn): Promise<void> {
    if (this.recovery.isUndecided(volume) && (await this.run(volume, async () => this.recovery.isUndecided(volume))))
      throw unfinished(volume);
  }

  runBoth<T>(one: Turn, other: Turn, work: () => Promise<T>, policy?: ReaderPolicy): Promise<T> {
    return this.runAll([one, other], work, policy);
  }

  /** Always locks in the same order, to avoid a deadlock. */
  runAll<T>(volumes: readonly Turn[], work: () => Promise<T>, policy?: ReaderPolicy): Promise<T> {
    const sorted = [...new Map(volumes.map((volume) => [keyOf(volume), volume]))].sort(([a], [b]) => (a < b ? -1 : 1));
    return nested(sorted, ([, volume], inner) => this.run(volume, inner, policy), work);
  }
}
