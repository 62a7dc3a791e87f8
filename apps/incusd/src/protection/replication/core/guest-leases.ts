import { Inject, Injectable } from '@nestjs/common';
import { deleteExemption, exemptInstances, insertExemption, isExempt } from '@incus/db/repositories/cluster/lease-exemptions.repository.js';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { MemberLease } from '@incus/drivers/instance/lease/member-lease.js';
import { GuestMarks } from '@incus/drivers/instance/lease/guest-marks.js';
import { Settings } from '../../../core/config/settings.js';
import { InstanceRuntime } from '../../../instances/core/instance-runtime.js';
import { SpecBuilder } from '../../../instances/spec/spec-builder.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import { driverRef } from '../../../instances/core/driver-ref.js';
import { Log } from '../../../core/log.js';
import { SharedRun } from '../../../core/shared-run.js';
import { slicesOf } from '../../../core/sliced-read.js';
import { isFreezable } from './freezable.js';

const EXEMPTIONS_AT_ONCE = 25;

/**
 * Puts running guests under this member's lease, and takes them out. A guest is under it for as long as others may take its instance: an
 * exemption is committed before the guest is taken out, and deleted after it is put back.
 */
@Injectable()
export class GuestLeases {
  private readonly lease: MemberLease;
  private readonly runDir: string;
  /** By instance, how many updates are about to complete a copy. */
  private readonly commits = new Map<number, number>();
  /** Instances whose exemption is being committed. */
  private readonly exempting = new Set<number>();
  /** Those that wait for the next transaction. Side by side, the transactions would all draw one row ID, and run again for each other. */
  private readonly queued = new Set<number>();
  private readonly inserts = new SharedRun(() => this.insertQueued());

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Settings { paths }: Settings,
    @Log private readonly log: Log,
  ) {
    this.lease = new MemberLease(paths.run, paths.sidecar);
    this.runDir = paths.run;
  }

  /** Call before any instance is started. */
  start(): void {
    for (const id of this.store.readNow((view) => exemptInstances(view, this.thisMember.id))) this.specs.leaseExempt.add(id);
  }

  /** Call when the running guests have been found. */
  watchGuests(): void {
    this.runtime.onChange((id) => this.markFreezable(id));
    for (const id of this.runtime.runningIds()) this.markFreezable(id);
  }

  /** Whether the row and the guest agree with this. After an error they may differ, on the safe side. */
  isAs(id: number, wantsExemption: boolean): boolean {
    const hasRow = this.store.readNow((view) => isExempt(view, id, this.thisMember.id));
    return hasRow === wantsExemption && this.specs.leaseExempt.has(id) === wantsExemption;
  }

  /** For a guest whose instance has got or lost its replicas. */
  follow(id: number): Promise<void> {
    return this.locked(id, async () => this.cover(id));
  }

  /** @param isWanted Asked with the lock. */
  exempt(id: number, isWanted: () => boolean): Promise<void> {
    return this.locked(id, async () => {
      if (this.commits.has(id) || !isWanted()) return;
      this.exempting.add(id);
      this.queued.add(id);
      try {
        if (!(await this.inserts.next()).has(id)) return;
        this.specs.leaseExempt.add(id);
        this.cover(id);
      } finally {
        this.exempting.delete(id);
      }
    });
  }

  endExemption(id: number): Promise<void> {
    const end = async (): Promise<void> => {
      this.specs.leaseExempt.delete(id);
      this.cover(id);
      await this.store.transaction(async (tx) => deleteExemption(tx, id, this.thisMember.id));
    };
    const isHere = this.store.readNow((view) => findInstanceById(view, id))?.nodeId === this.thisMember.id;
    return isHere ? this.locked(id, end) : end();
  }

  /** Runs the commit of a copy. A failover can use that copy at once. */
  async forCommit(id: number, commit: () => Promise<void>): Promise<void> {
    this.commits.set(id, (this.commits.get(id) ?? 0) + 1);
    try {
      if (this.exempting.has(id) || !this.isAs(id, false)) await this.endExemption(id);
      await commit();
    } finally {
      const left = (this.commits.get(id) ?? 1) - 1;
      if (left === 0) this.commits.delete(id);
      else this.commits.set(id, left);
    }
  }

  /** @returns The instances that have their exemption now. */
  private async insertQueued(): Promise<ReadonlySet<number>> {
    const slices = slicesOf([...this.queued], EXEMPTIONS_AT_ONCE);
    this.queued.clear();
    const inserted: number[] = [];
    for (const ids of slices)
      inserted.push(...(await this.store.transaction(async (tx) => ids.filter((id) => insertExemption(tx, id, this.thisMember.id)))));
    return new Set(inserted);
  }

  private cover(id: number): void {
    const instance = this.store.readNow((view) => findInstanceById(view, id));
    if (instance?.nodeId !== this.thisMember.id) return;
    this.lease.cover(this.specs.volumeOf(instance).key, this.specs.isLeased(instance) ? this.runtime.leaseEpoch : undefined);
    this.markFreezable(id);
  }

  private markFreezable(id: number): void {
    if (!this.thisMember.isClustered || !this.runtime.isRunning(id)) return;
    const instance = this.store.readNow((view) => findInstanceById(view, id));
    if (instance === undefined) return;
    const marks = new GuestMarks(this.runDir, driverRef(instance).key);
    if (!marks.isLeased) return;
    const mayFreeze = this.store.readNow((view) => isFreezable(view, instance));
    try {
      marks.setFreezable(mayFreeze ? id : undefined);
    } catch (error) {
      this.log.error({ err: error, instance: instance.name }, 'could not tell the fence whether it may freeze an instance');
    }
  }

  /** A start that is under way has decided by the former state. */
  private locked(id: number, work: () => Promise<void>): Promise<void> {
    return this.runtime.exclusiveSoon(id, 'update', work, { leavesFiles: true });
  }
}
