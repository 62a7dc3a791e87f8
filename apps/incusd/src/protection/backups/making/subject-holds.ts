import { Inject, Injectable } from '@nestjs/common';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Caller } from '../../../core/access/caller.js';
import { InstanceRuntime } from '../../../instances/core/instance-runtime.js';
import { InstanceSnapshotKind } from '../../../instances/snapshots/instance-snapshot-kind.js';
import { WriterHolds } from '../../../instances/snapshots/writer-holds.js';
import { VolumeLocks } from '../../../storage/custom-volumes/volume-locks.js';
import { hasDisk, type Subject } from '../core/subjects.js';
import { LOCK_TIMEOUT_MS } from '../../../core/changes/lock-wait.js';
import type { Writers } from '../../../storage/core/volume-writers.port.js';
import { nested } from '../../../storage/core/nested.js';

/** Keeps the files of containers and custom volumes from changing. */
@Injectable()
export class SubjectHolds {
  constructor(
    @Inject(InstanceSnapshotKind) private readonly instances: InstanceSnapshotKind,
    @Inject(VolumeLocks) private readonly volumeLocks: VolumeLocks,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(WriterHolds) private readonly holds: WriterHolds,
  ) {}

  /**
   * Runs `work` while nothing restores, renames, moves or deletes the subjects.
   * @param isInstanceLocked The caller has the lock of the instance among them.
   */
  locked<T>(subjects: readonly Subject[], isInstanceLocked: boolean, work: () => Promise<T>): Promise<T> {
    const instance = subjects.find((one) => one.kind === 'instance')?.instance;
    const volumes = subjects.flatMap((one) => (one.kind === 'volume' && !hasDisk(one) ? [one.volume] : []));
    for (const volume of volumes) this.volumeLocks.daemonVolumes.refuseUse(volume);
    // An export can keep a volume for hours, and the instance must not wait that long.
    const locked = (): Promise<T> => this.volumeLocks.runAll(volumes, work, instance === undefined ? {} : { timeoutMs: LOCK_TIMEOUT_MS });
    return instance === undefined || isInstanceLocked ? locked() : this.instances.exclusive(instance, locked);
  }

  /** The running instances that can write to the subject. Those of other members cannot be frozen from here. */
  writers(subject: Subject): Writers {
    if (subject.kind === 'instance') return { here: this.runtime.isRunning(subject.id) ? [subject.instance] : [], areElsewhere: false };
    return this.holds.writersOf(subject.volume);
  }

  /** Runs `work` with the writers of the subjects frozen. Must be called inside {@link locked}. */
  frozen<T>(
    caller: Caller | undefined,
    subjects: readonly Subject[],
    work: () => Promise<T>,
    others: readonly InstanceRecord[],
  ): Promise<T> {
    const writers = [...subjects.flatMap((subject) => this.writers(subject).here), ...others];
    const locked = subjects.filter(({ kind }) => kind === 'instance').map(({ id }) => id);
    const volumes = subjects.flatMap((one) => (one.kind === 'volume' ? [one.volume] : []));
    const alone = (): Promise<T> => nested(volumes, (volume, inner) => this.volumeLocks.newWriters.keptOut(volume, [], inner), work);
    return this.holds.frozen({ caller, writers, locked }, alone);
  }
}
