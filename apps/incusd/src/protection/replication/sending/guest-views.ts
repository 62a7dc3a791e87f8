import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault, messageOf } from '@incus/base/fault.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { type ReplicationPlan, writersOf } from '@incus/db/repositories/replication/replication-plans.js';
import type { DiskView } from '@incus/drivers/disk/disk-view.js';
import type { Store } from '@incus/db/store/store.js';
import { clock } from '../../../core/clock.js';
import { InstanceRuntime } from '../../../instances/core/instance-runtime.js';
import { SpecBuilder } from '../../../instances/spec/spec-builder.js';
import { VolumeLocks } from '../../../storage/custom-volumes/volume-locks.js';
import { DiskViews } from '../../../storage/core/disk-views.port.js';
import type { ReplicaLink } from '../core/replica-link.js';
import type { VolumeUpdate } from './volume-update.js';
import { ChangeRunner } from '../../../core/changes/change-runner.js';
import { LOCK_TIMEOUT_MS } from '../../../core/changes/lock-wait.js';
import { StoreOf } from '../../../core/store.port.js';
import { nested } from '../../../storage/core/nested.js';

const PAUSE_MS_MAX = 30_000;
const TOO_LONG = `The changed files of the instance cannot be sent within a pause of ${PAUSE_MS_MAX / 1000} s. Move its volumes to a zfs, btrfs or thin lvm pool`;
/** A backup may read the disks for hours, and the update must not keep other copies waiting. */
const DISKS_WAIT_MS = 10_000;

export const isPauseTooLong = (error: unknown): boolean => messageOf(error) === TOO_LONG;

/** Who follows the changed blocks of a disk for one member. */
export const readerFor = (nodeId: number): string => `replica-${nodeId}`;

export interface DiskViewOrder {
  readonly plan: ReplicationPlan;
  /** In the order of the plan's volumes. */
  readonly updates: readonly VolumeUpdate[];
  readonly link: ReplicaLink;
  readonly mark: string;
  /** Called at the instant. @throws Fault when the instance no longer has these volumes */
  readonly confirm: () => void;
}

/** Sends all volumes of an instance as they are at one instant. */
@Injectable()
export class GuestViews {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(VolumeLocks) private readonly volumeLocks: VolumeLocks,
    @DiskViews private readonly disks: DiskViews,
  ) {}

  isRunning({ id }: Pick<InstanceRecord, 'id'>): boolean {
    return this.runtime.isRunning(id);
  }

  /** @returns The instant. */
  async send(order: DiskViewOrder): Promise<string> {
    const { plan, updates, link, mark } = order;
    const writers = writersOf(plan);
    let takenAt = '';
    const atInstant = async (): Promise<void> => {
      order.confirm();
      takenAt = clock.timestamp();
      const all = async (): Promise<void> => {
        for (const update of updates) await update.atInstant();
      };
      await (writers.some((id) => this.runtime.isRunning(id)) ? link.hurried(PAUSE_MS_MAX, TOO_LONG, all) : all());
    };
    const ofDisks = plan.volumes.flatMap((volume, index) =>
      updates[index]?.trees.hasDisk === true ? [{ volume, update: updates[index] }] : [],
    );
    const after = async (views: readonly DiskView[]): Promise<void> => {
      for (const update of updates) await update.after(views[ofDisks.findIndex((one) => one.update === update)]);
    };
    if (ofDisks.length === 0) {
      await this.paused(order, writers, atInstant);
      await after([]);
      return takenAt;
    }
    const disks = ofDisks.map(({ volume, update }) => ({
      volume,
      mark,
      reader: readerFor(link.target.id),
      since: update?.held.mark || undefined,
    }));
    // The disks need no pause, but the volumes of files that a VM has mounted do.
    const hasFiles = ofDisks.length < updates.length;
    const others = writers.filter((id) => id !== plan.instance.id);
    const besideDisks = hasFiles ? () => this.paused(order, others, atInstant) : atInstant;
    const late = new AbortController();
    const timer = clock.after(DISKS_WAIT_MS, () =>
      late.abort(conflict('The disks of the instance are busy with a backup or another operation')),
    );
    const opened = (): Promise<void> => {
      clearTimeout(timer);
      return besideDisks();
    };
    try {
      await this.disks.read({ disks, quiesce: false, signal: AbortSignal.any([link.signal, late.signal]), atInstant: opened }, after);
    } finally {
      clearTimeout(timer);
    }
    return takenAt;
  }

  /** Runs `work` while no guest writes to the volumes of files. @param unlocked The writers whose locks are not held yet. */
  private paused(order: DiskViewOrder, unlocked: readonly number[], work: () => Promise<void>): Promise<void> {
    const freezeAll = (): Promise<void> => {
      const writers = this.store.readNow((view) => writersOf(order.plan).flatMap((id) => findInstanceById(view, id) ?? []));
      return nested(writers, (instance, inner) => this.frozen(order, instance, inner), work);
    };
    // The wait for an instance is limited, so a change that takes the locks in the other order cannot deadlock with this.
    return this.withVolumeLocks(order, () => nested(unlocked, (id, inner) => this.runtime.exclusiveSoon(id, 'snapshot', inner), freezeAll));
  }

  /** Keeps a restore away from the custom volumes of files. */
  private withVolumeLocks({ plan: { volumes }, link }: DiskViewOrder, work: () => Promise<void>): Promise<void> {
    const ofFiles = volumes.filter(({ type, contentType }) => type === 'custom' && contentType === 'filesystem');
    return this.volumeLocks.runAll(ofFiles, work, { signal: link.signal, timeoutMs: LOCK_TIMEOUT_MS });
  }

  /** Unlike a freeze on request, this shows neither in the status nor as an event: it happens all the time. */
  private async frozen({ updates }: DiskViewOrder, instance: InstanceRecord, work: () => Promise<void>): Promise<void> {
    const [only] = updates.length === 1 ? updates : [];
    const isAtomic = only?.isCloned === true && (await only.trees.replicas.capturesAtomically(only.trees.pool, only.trees.live));
    if (isAtomic || !this.isRunning(instance) || this.runtime.isFrozen(instance.id)) return work();
    if (updates.some(({ lastPassMs }) => lastPassMs > PAUSE_MS_MAX)) throw new Fault('internal', TOO_LONG);
    const [driver, spec, volume] = [this.runtime.driver(instance.type), this.specs.known(instance), this.specs.volumeOf(instance)];
    // After a crash, the next daemon resumes the guest.
    const record = { kind: 'instance-freeze', volume } as const;
    await this.changes.begin(record);
    try {
      await driver.freeze(spec, { isBrief: true });
      await work();
      if (spec.type === 'container' && this.isRunning(instance) && !(await driver.isFrozen(spec)))
        throw new Fault('internal', 'The instance was resumed during the update');
    } finally {
      await this.changes.end(record, async () => {
        if (!this.isRunning(instance)) return;
        await driver.unfreeze(spec).catch((error: unknown) => {
          this.runtime.setFrozen(instance.id, true);
          throw error;
        });
      });
    }
  }
}
