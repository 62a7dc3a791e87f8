import { Inject, Injectable } from '@nestjs/common';
import { quote } from '@incus/api/values/go-text.js';
import { conflict, type Fault } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { DiskView } from '@incus/drivers/disk/disk-view.js';
import { hasDiskViews, type WantedDisk } from '@incus/drivers/instance/capabilities/disk-views.js';
import type { DiskViewsRequest } from '../../storage/core/disk-views.port.js';
import type { NbdLock } from '../../core/changes/nbd-lock.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { REFUSED_RUNNING, REFUSED_STOPPED } from '../nbd/nbd.service.js';
import { WriterHolds } from '../snapshots/writer-holds.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { type ViewPlan, ViewPlanner, type PlannedDisk } from './view-plan.js';
import { PoolDisks } from './pool-disks.js';
import type { DiskReadSession } from './disk-read-session.js';

/** By the ID of the volume. */
type Opened = Map<number, DiskView | undefined>;

const needsLock = ({ volume, users }: PlannedDisk): boolean => volume.type === 'custom' && users.length === 0;

function cannotClone({ volume, device, users }: PlannedDisk): Fault {
  if (users.length > 1 && new Set(users.map(({ instance }) => instance.id)).size === 1)
    return conflict(`Volume ${quote(volume.name)} cannot be read: a running VM has it as several disks. Keep one of them, or stop the VM`);
  const [why, advice] =
    device === undefined
      ? ['other instances use it', 'Stop them']
      : ['QEMU before 9.0 cannot export disks with I/O threads', 'Unset io.threads, or stop the instance'];
  return conflict(`Volume ${quote(volume.name)} cannot be read: ${why}, and pool ${quote(volume.pool)} has no instant clones. ${advice}`);
}

/** Chooses how each disk is read: through the QEMU that writes to it, from a clone, or directly under a lock. */
@Injectable()
export class ViewOpener {
  constructor(
    @Inject(ViewPlanner) private readonly planner: ViewPlanner,
    @Inject(PoolDisks) private readonly disks: PoolDisks,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(WriterHolds) private readonly holds: WriterHolds,
  ) {}

  /** @returns Undefined if a VM has started or stopped since `expected` was planned, so that different locks are needed. */
  async open(request: DiskViewsRequest, expected: ViewPlan, session: DiskReadSession): Promise<DiskView[] | undefined> {
    const [only, ...more] = expected.disks;
    if (only !== undefined && more.length === 0 && this.disks.tracksChanges(only.volume))
      return this.openMarked(request, expected, session);
    const locks = new Map<number, NbdLock>();
    for (const { volume } of expected.disks.filter(needsLock)) {
      locks.set(volume.id, await this.disks.lock(volume, session));
      await this.runtime.untilVmsFree(this.planner.mayOpen(volume));
    }
    const openNow = async (): Promise<DiskView[] | undefined> => {
      session.signal.throwIfAborted();
      const plan = this.planner.plan(request);
      if (plan.instance?.id !== expected.instance?.id || plan.disks.some((disk) => needsLock(disk) !== locks.has(disk.volume.id)))
        return undefined;
      const opened = await this.openPlanned(plan, locks, session);
      session.signal.throwIfAborted();
      await request.atInstant?.();
      return plan.disks.flatMap(({ volume }) => opened.get(volume.id) ?? []);
    };
    return expected.instance === undefined ? openNow() : this.locked(expected.instance, request, openNow);
  }

  private locked<T>(instance: InstanceRecord, { pauses = false }: DiskViewsRequest, open: () => Promise<T>): Promise<T> {
    return this.runtime.exclusive(instance.id, 'export', () => (pauses ? this.holds.still(undefined, instance, open) : open()));
  }

  /** Reads from a snapshot in the pool, so it needs no lock against a VM that writes to the disk. */
  private openMarked(request: DiskViewsRequest, { instance, disks }: ViewPlan, session: DiskReadSession): Promise<DiskView[]> {
    const openNow = async (): Promise<DiskView[]> => {
      const views = await Promise.all(
        disks.flatMap(({ volume }) => request.disks.map((order) => this.disks.openMarked(volume, order, session))),
      );
      await request.atInstant?.();
      return views;
    };
    const isRoot = instance !== undefined && disks.every(({ volume }) => volume.type !== 'custom');
    return isRoot ? this.locked(instance, request, openNow) : openNow();
  }

  /** The disks of the running VM come last, so that their instant is close to `atInstant`. */
  private async openPlanned({ instance, disks }: ViewPlan, locks: ReadonlyMap<number, NbdLock>, session: DiskReadSession): Promise<Opened> {
    const opened: Opened = new Map();
    for (const disk of disks.filter(({ users }) => users.length === 0)) {
      const { view, isClone } = await this.disks.openAtRest(disk, session);
      opened.set(disk.volume.id, view);
      if (isClone) locks.get(disk.volume.id)?.release();
      else if (disk.volume.type !== 'custom' && instance !== undefined)
        session.hold(this.runtime.lockForNbd(instance, REFUSED_STOPPED, session));
    }
    const inUse = disks.filter(({ users }) => users.length > 0);
    const [own, shared] = [inUse.filter(({ device }) => device !== undefined), inUse.filter(({ device }) => device === undefined)];
    await this.clone(shared, opened, session);
    if (instance === undefined || own.length === 0 || (await this.export(instance, own, opened, session))) return opened;
    const clone = (): Promise<void> => this.clone(own, opened, session);
    // Only a paused guest gives several clones the same instant.
    await (own.length > 1 ? this.holds.still(undefined, instance, clone) : clone());
    return opened;
  }

  /** @returns False if the driver cannot export these disks. */
  private async export(
    instance: InstanceRecord,
    disks: readonly PlannedDisk[],
    opened: Opened,
    session: DiskReadSession,
  ): Promise<boolean> {
    const driver = this.runtime.driver(instance.type);
    if (!hasDiskViews(driver)) return false;
    const wanted: WantedDisk[] = [];
    for (const { volume, device = '', order } of disks) wanted.push({ device, order, path: await this.disks.path(volume) });
    const exported = await driver.diskViews.open(this.specs.known(instance), wanted);
    if (exported === undefined) return false;
    session.atEnd(() => exported.close());
    session.hold(this.runtime.lockForNbd(instance, REFUSED_RUNNING, session));
    const endIfStopped = (): void => {
      if (!this.runtime.isRunning(instance.id))
        session.interrupt(conflict(`Instance ${quote(instance.name)} stopped while its disks were being read`));
    };
    session.atEnd(this.runtime.onChange(endIfStopped));
    endIfStopped();
    for (const [index, { volume }] of disks.entries()) opened.set(volume.id, exported.views[index]);
    return true;
  }

  private async clone(disks: readonly PlannedDisk[], opened: Opened, session: DiskReadSession): Promise<void> {
    for (const disk of disks) {
      const view = await this.disks.openClone(disk.volume, session);
      if (view === undefined) throw cannotClone(disk);
      opened.set(disk.volume.id, view);
    }
  }
}
