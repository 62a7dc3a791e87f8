import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault, messageOf } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { ReplicationPlan } from '@incus/db/repositories/replication/replication-plans.js';
import type { DiskView } from '@incus/drivers/disk/disk-view.js';
import { clock } from '../../../core/clock.js';
import { InstanceRuntime } from '../../../instances/core/instance-runtime.js';
import { SpecBuilder } from '../../../instances/spec/spec-builder.js';
import { VolumeLocks } from '../../../storage/custom-volumes/volume-locks.js';
import { DiskViews } from '../../../storage/core/disk-views.port.js';
import type { ReplicaLink } from '../core/replica-link.js';
import type { VolumeUpdate } from './volume-update.js';
import { ChangeRunner } from '../../../core/changes/change-runner.js';
import { LOCK_TIMEOUT_MS } from '../../../core/changes/lock-wait.js';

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
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(VolumeLocks) private readonly volumeLocks: VolumeLocks,
    @DiskViews private readonly disks: DiskViews,
  ) {}

  isRunning({ id }: InstanceRecord): boolean {
    return this.runtime.isRunning(id);
  }

  /** @returns The instant. */
  async send(order: DiskViewOrder): Promise<string> {
    const { plan, updates, link, mark } = order;
    const { instance } = plan;
    let takenAt = '';
    const atInstant = async (): Promise<void> => {
      order.confirm();
      takenAt = clock.timestamp();
      const all = async (): Promise<void> => {
        for (const update of updates) await update.atInstant();
      };
      await (this.isRunning(instance) ? link.hurried(PAUSE_MS_MAX, TOO_LONG, all) : all());
    };
    const ofDisks = plan.volumes.flatMap((volume, index) =>
      updates[index]?.trees.hasDisk === true ? [{ volume, update: updates[index] }] : [],
    );
    const after = async (views: readonly DiskView[]): Promise<void> => {
      for (const update of updates) await update.after(views[ofDisks.findIndex((one) => one.update === update)]);
    };
    if (ofDisks.length === 0) {
      // The wait for the instance is limited, so a change that takes the two locks in the other order cannot deadlock with this.
      await this.withVolumeLocks(order, () => this.runtime.exclusiveSoon(instance.id, 'snapshot', () => this.frozen(order, atInstant)));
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
    const besideDisks = hasFiles ? () => this.withVolumeLocks(order, () => this.frozen(order, atInstant)) : atInstant;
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

  /** Keeps a restore away from the custom volumes of files. */
  private withVolumeLocks({ plan: { volumes }, link }: DiskViewOrder, work: () => Promise<void>): Promise<void> {
    const ofFiles = volumes.filter(({ type, contentType }) => type === 'custom' && contentType === 'filesystem');
    return this.volumeLocks.runAll(ofFiles, work, { signal: link.signal, timeoutMs: LOCK_TIMEOUT_MS });
  }

  /** Unlike a freeze on request, this shows neither in the status nor as an event: it happens all the time. */
  private async frozen({ plan: { instance }, updates }: DiskViewOrder, work: () => Promise<void>): Promise<void> {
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
