import { Inject, Injectable } from '@nestjs/common';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { attachmentsOf, isOfRunning } from '@incus/db/repositories/storage/volume-attachments.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../../core/access/caller.js';
import { InstanceRuntime } from '../../../instances/core/instance-runtime.js';
import { InstanceSnapshotKind } from '../../../instances/snapshots/instance-snapshot-kind.js';
import { RunningCopies } from '../../../instances/snapshots/running-copies.js';
import { VolumeLocks } from '../../../storage/custom-volumes/volume-locks.js';
import { StoreOf } from '../../../core/store.port.js';
import { hasDisk, type Subject } from '../core/subjects.js';
import { LOCK_TIMEOUT_MS } from '../../../core/changes/lock-wait.js';
import { nested } from '../../../storage/core/nested.js';

/** Keeps the files of containers and custom volumes from changing. */
@Injectable()
export class SubjectHolds {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceSnapshotKind) private readonly instances: InstanceSnapshotKind,
    @Inject(VolumeLocks) private readonly volumeLocks: VolumeLocks,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(RunningCopies) private readonly copies: RunningCopies,
  ) {}

  /**
   * Runs `work` while nothing restores, renames, moves or deletes the subjects.
   * @param isInstanceLocked The caller has the lock of the instance among them.
   */
  locked<T>(subjects: readonly Subject[], isInstanceLocked: boolean, work: () => Promise<T>): Promise<T> {
    const instance = subjects.find((one) => one.kind === 'instance')?.instance;
    const volumes = subjects.flatMap((one) => (one.kind === 'volume' && !hasDisk(one) ? [one.volume] : []));
    // An export can keep a volume for hours, and the instance must not wait that long.
    const locked = (): Promise<T> => this.volumeLocks.runAll(volumes, work, instance === undefined ? {} : { timeoutMs: LOCK_TIMEOUT_MS });
    return instance === undefined || isInstanceLocked ? locked() : this.instances.exclusive(instance, locked);
  }

  /** The running instances that can write to the subject. Those of other members cannot be frozen from here. */
  writers(subject: Subject): { readonly here: InstanceRecord[]; readonly areElsewhere: boolean } {
    if (subject.kind === 'instance') return { here: this.runtime.isRunning(subject.id) ? [subject.instance] : [], areElsewhere: false };
    const { volume } = subject;
    const attached = this.store
      .readNow((view) => attachmentsOf(view, volume))
      .filter(({ instance }) => (volume.nodeId ?? instance.nodeId) === instance.nodeId);
    const here = attached.filter(({ instance }) => this.runtime.isRunning(instance.id)).map(({ instance }) => instance);
    return {
      here: [...new Map(here.map((instance) => [instance.id, instance])).values()].sort((a, b) => a.id - b.id),
      areElsewhere: volume.nodeId === undefined && attached.some((one) => isOfRunning(one) && !this.runtime.isRunning(one.instance.id)),
    };
  }

  /** Runs `work` with the writers of the subjects frozen. Must be called inside {@link locked}. */
  frozen<T>(
    caller: Caller | undefined,
    subjects: readonly Subject[],
    work: () => Promise<T>,
    others: readonly InstanceRecord[],
  ): Promise<T> {
    const writers = new Map(
      [...subjects.flatMap((subject) => this.writers(subject).here), ...others].map((instance) => [instance.id, instance]),
    );
    const isLocked = ({ id }: InstanceRecord): boolean => subjects.some((one) => one.kind === 'instance' && one.id === id);
    const freeze = (instance: InstanceRecord, inner: () => Promise<T>): Promise<T> =>
      isLocked(instance)
        ? this.copies.still(caller, instance, inner)
        : // With a limit on the wait: an instance may be waiting for the volume's lock.
          this.runtime.exclusiveSoon(instance.id, 'snapshot', () => this.copies.still(caller, instance, inner));
    return nested([...writers.values()], freeze, work);
  }
}
