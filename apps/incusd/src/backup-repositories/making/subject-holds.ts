import { Inject, Injectable } from '@nestjs/common';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { attachmentsOf, isOfRunning } from '@incus/db/repositories/storage/volume-attachments.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../access/caller.js';
import { InstanceRuntime } from '../../instances/core/instance-runtime.js';
import { InstanceSnapshotKind } from '../../instances/snapshots/instance-snapshot-kind.js';
import { RunningCopies } from '../../instances/snapshots/running-copies.js';
import { VolumeLocks } from '../../storage/custom-volumes/volume-locks.js';
import { StoreOf } from '../../store.port.js';
import type { Subject } from '../core/subjects.js';

/** Keeps the files of a container or custom volume from changing. */
@Injectable()
export class SubjectHolds {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceSnapshotKind) private readonly instances: InstanceSnapshotKind,
    @Inject(VolumeLocks) private readonly volumeLocks: VolumeLocks,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(RunningCopies) private readonly copies: RunningCopies,
  ) {}

  /** Runs `work` while nothing restores, renames, moves or deletes the subject. */
  locked<T>(subject: Subject, work: () => Promise<T>): Promise<T> {
    return subject.kind === 'instance' ? this.instances.exclusive(subject.instance, work) : this.volumeLocks.run(subject.volume, work);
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

  /** Runs `work` with the subject's writers frozen. Must be called while holding its lock. */
  frozen<T>(caller: Caller | undefined, subject: Subject, work: () => Promise<T>): Promise<T> {
    if (subject.kind === 'instance') return this.copies.still(caller, subject.instance, work);
    // With a limit on the wait: an instance may be waiting for the volume's lock.
    const freezing = (inner: () => Promise<T>, instance: InstanceRecord) => (): Promise<T> =>
      this.runtime.exclusiveSoon(instance.id, 'snapshot', () => this.copies.still(caller, instance, inner));
    return this.writers(subject).here.reduceRight(freezing, work)();
  }
}
