import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { type ReplicationPlan, writersOf } from '@incus/db/repositories/replication/replication-plans.js';
import type { DiskView } from '@incus/drivers/disk/disk-view.js';
import { clock } from '../../../core/clock.js';
import { InstanceRuntime } from '../../../instances/core/instance-runtime.js';
import { VolumeLocks } from '../../../storage/custom-volumes/volume-locks.js';
import { DiskViews } from '../../../storage/core/disk-views.port.js';
import type { ReplicaLink } from '../core/replica-link.js';
import type { VolumeUpdate } from './volume-update.js';
import { LOCK_TIMEOUT_MS } from '../../../core/changes/lock-wait.js';
import { PAUSE_MS_MAX, TOO_LONG } from './guest-pauses.js';
import type { Round } from './round.js';

/** A backup may read the disks for hours, and the update must not keep other copies waiting. */
const DISKS_WAIT_MS = 10_000;

/** Who follows the changed blocks of a disk for one member. */
export const readerFor = (nodeId: number): string => `replica-${nodeId}`;

export interface DiskViewOrder {
  readonly plan: ReplicationPlan;
  /** In the order of the plan's volumes. */
  readonly updates: readonly VolumeUpdate[];
  readonly link: ReplicaLink;
  readonly mark: string;
  readonly round: Round;
  /** Called at the instant. @throws Fault when the instance no longer has these volumes */
  readonly confirm: () => void;
}

/** Sends all volumes of an instance as they are at one instant. */
@Injectable()
export class GuestViews {
  constructor(
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(VolumeLocks) private readonly volumeLocks: VolumeLocks,
    @DiskViews private readonly disks: DiskViews,
  ) {}

  isRunning({ id }: Pick<InstanceRecord, 'id'>): boolean {
    return this.runtime.isRunning(id);
  }

  /** @returns The instant. */
  async send(order: DiskViewOrder): Promise<string> {
    const { plan, updates, link, mark } = order;
    const ofDisks = plan.volumes.flatMap((volume, index) =>
      updates[index]?.trees.hasDisk === true ? [{ volume, update: updates[index] }] : [],
    );
    const after = async (views: readonly DiskView[]): Promise<void> => {
      for (const update of updates) await update.after(views[ofDisks.findIndex((one) => one.update === update)]);
    };
    if (ofDisks.length === 0) {
      const takenAt = await this.paused(order, undefined);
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
    let takenAt = '';
    const late = new AbortController();
    const timer = clock.after(DISKS_WAIT_MS, () =>
      late.abort(conflict('The disks of the instance are busy with a backup or another operation')),
    );
    const opened = async (): Promise<void> => {
      clearTimeout(timer);
      takenAt = hasFiles ? await this.paused(order, plan.instance.id) : clock.timestamp();
      if (!hasFiles) await this.capture(order);
    };
    try {
      await this.disks.read({ disks, quiesce: false, signal: AbortSignal.any([link.signal, late.signal]), atInstant: opened }, after);
    } finally {
      clearTimeout(timer);
    }
    return takenAt;
  }

  private async capture({ plan, updates, link, confirm }: DiskViewOrder): Promise<void> {
    confirm();
    const all = async (): Promise<void> => {
      for (const update of updates) await update.atInstant();
    };
    await (writersOf(plan).some((id) => this.runtime.isRunning(id)) ? link.hurried(PAUSE_MS_MAX, TOO_LONG, all) : all());
  }

  /** Captures the volumes of files while no guest writes to them. @returns The instant */
  private async paused(order: DiskViewOrder, locked: number | undefined): Promise<string> {
    const { plan, updates, link, round } = order;
    const writers = writersOf(plan);
    const isWritten = writers.some((id) => this.runtime.isRunning(id) && !this.runtime.isFrozen(id));
    if (isWritten && updates.some(({ lastPassMs }) => lastPassMs > PAUSE_MS_MAX)) throw new Fault('internal', TOO_LONG);
    // A busy writer fails this update now, and not while the others of the round are locked.
    for (const id of writers) if (id !== locked) await this.runtime.exclusiveSoon(id, 'snapshot', () => Promise.resolve());
    await round.prepared.join(plan.instance.id);
    const take = async (): Promise<string> => {
      const [only] = updates.length === 1 ? updates : [];
      const isAtomic = only?.isCloned === true && (await only.trees.replicas.capturesAtomically(only.trees.pool, only.trees.live));
      const capture = { writers, locked, isAtomic, run: () => this.capture(order) };
      const instantOf = await round.instant.join(plan.instance.id, capture);
      return instantOf(capture);
    };
    // These locks keep a restore away.
    const ofFiles = plan.volumes.filter(({ type, contentType }) => type === 'custom' && contentType === 'filesystem');
    return this.volumeLocks.runAll(ofFiles, take, { signal: link.signal, timeoutMs: LOCK_TIMEOUT_MS });
  }
}
