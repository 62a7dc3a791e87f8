import { Inject, Injectable } from '@nestjs/common';
import { quote } from '@incus/api/values/go-text.js';
import { conflict, type Fault } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { DiskMoment } from '@incus/drivers/disk/disk-moment.js';
import { hasMoments, type WantedDisk } from '@incus/drivers/instance/capabilities/disk-moments.js';
import type { MomentsRequest } from '../../storage/core/disk-moments.port.js';
import type { NbdLock } from '../../changes/nbd-lock.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { REFUSED_RUNNING, REFUSED_STOPPED } from '../nbd/nbd.service.js';
import { RunningCopies } from '../snapshots/running-copies.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { type MomentPlan, MomentPlanner, type PlannedDisk } from './moment-plan.js';
import { PoolDisks } from './pool-disks.js';
import type { Reading } from './reading.js';

/** By the ID of the volume. */
type Opened = Map<number, DiskMoment | undefined>;

const needsLock = ({ volume, users }: PlannedDisk): boolean => volume.type === 'custom' && users.length === 0;

function cannotClone({ volume, device }: PlannedDisk): Fault {
  const [why, advice] =
    device === undefined
      ? ['other instances use it', 'Stop them']
      : ['QEMU before 9.0 cannot export disks with I/O threads', 'Unset io.threads, or stop the instance'];
  return conflict(`Volume ${quote(volume.name)} cannot be read: ${why}, and pool ${quote(volume.pool)} has no instant clones. ${advice}`);
}

/** Chooses how each disk is read: through the QEMU that writes to it, from a clone, or directly under a lock. */
@Injectable()
export class MomentOpener {
  constructor(
    @Inject(MomentPlanner) private readonly planner: MomentPlanner,
    @Inject(PoolDisks) private readonly disks: PoolDisks,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(RunningCopies) private readonly copies: RunningCopies,
  ) {}

  /** @returns Undefined if a VM has started or stopped since `expected` was planned, so that different locks are needed. */
  async open(request: MomentsRequest, expected: MomentPlan, reading: Reading): Promise<DiskMoment[] | undefined> {
    const [only, ...more] = expected.disks;
    if (only !== undefined && more.length === 0 && this.disks.tracksChanges(only.volume))
      return this.openMarked(request, expected, reading);
    const locks = new Map<number, NbdLock>();
    for (const { volume } of expected.disks.filter(needsLock)) {
      locks.set(volume.id, await this.disks.lock(volume, reading));
      await Promise.all(this.planner.mayOpen(volume).map((id) => this.runtime.untilFree(id)));
    }
    const openNow = async (): Promise<DiskMoment[] | undefined> => {
      reading.signal.throwIfAborted();
      const plan = this.planner.plan(request);
      if (plan.instance?.id !== expected.instance?.id || plan.disks.some((disk) => needsLock(disk) !== locks.has(disk.volume.id)))
        return undefined;
      const opened = await this.openPlanned(plan, locks, reading);
      reading.signal.throwIfAborted();
      await request.atMoment?.();
      return plan.disks.flatMap(({ volume }) => opened.get(volume.id) ?? []);
    };
    return expected.instance === undefined ? openNow() : this.runtime.exclusive(expected.instance.id, 'export', openNow);
  }

  /** Reads from a snapshot in the pool, so it needs no lock against a VM that writes to the disk. */
  private openMarked(request: MomentsRequest, { instance, disks }: MomentPlan, reading: Reading): Promise<DiskMoment[]> {
    const openNow = async (): Promise<DiskMoment[]> => {
      const moments = await Promise.all(
        disks.flatMap(({ volume }) => request.disks.map((order) => this.disks.openMarked(volume, order, reading))),
      );
      await request.atMoment?.();
      return moments;
    };
    const isRoot = instance !== undefined && disks.every(({ volume }) => volume.type !== 'custom');
    return isRoot ? this.runtime.exclusive(instance.id, 'export', openNow) : openNow();
  }

  /** The disks of the running VM come last, so that their instant is close to `atMoment`. */
  private async openPlanned({ instance, disks }: MomentPlan, locks: ReadonlyMap<number, NbdLock>, reading: Reading): Promise<Opened> {
    const opened: Opened = new Map();
    for (const disk of disks.filter(({ users }) => users.length === 0)) {
      const { moment, isClone } = await this.disks.openAtRest(disk, reading);
      opened.set(disk.volume.id, moment);
      if (isClone) locks.get(disk.volume.id)?.release();
      else if (disk.volume.type !== 'custom' && instance !== undefined)
        reading.hold(this.runtime.lockForNbd(instance, REFUSED_STOPPED, reading));
    }
    const inUse = disks.filter(({ users }) => users.length > 0);
    const [own, shared] = [inUse.filter(({ device }) => device !== undefined), inUse.filter(({ device }) => device === undefined)];
    await this.clone(shared, opened, reading);
    if (instance === undefined || own.length === 0 || (await this.export(instance, own, opened, reading))) return opened;
    const clone = (): Promise<void> => this.clone(own, opened, reading);
    // Only a paused guest gives several clones the same instant.
    await (own.length > 1 ? this.copies.still(undefined, instance, clone) : clone());
    return opened;
  }

  /** @returns False if the driver cannot export these disks. */
  private async export(instance: InstanceRecord, disks: readonly PlannedDisk[], opened: Opened, reading: Reading): Promise<boolean> {
    const driver = this.runtime.driver(instance.type);
    if (!hasMoments(driver)) return false;
    const wanted: WantedDisk[] = [];
    for (const { volume, device = '', order } of disks) wanted.push({ device, order, path: await this.disks.path(volume) });
    const exported = await driver.moments.open(this.specs.known(instance), wanted);
    if (exported === undefined) return false;
    reading.atEnd(() => exported.close());
    reading.hold(this.runtime.lockForNbd(instance, REFUSED_RUNNING, reading));
    const endIfStopped = (): void => {
      if (!this.runtime.isRunning(instance.id))
        reading.interrupt(conflict(`Instance ${quote(instance.name)} stopped while its disks were being read`));
    };
    reading.atEnd(this.runtime.onChange(endIfStopped));
    endIfStopped();
    for (const [index, { volume }] of disks.entries()) opened.set(volume.id, exported.moments[index]);
    return true;
  }

  private async clone(disks: readonly PlannedDisk[], opened: Opened, reading: Reading): Promise<void> {
    for (const disk of disks) {
      const moment = await this.disks.openClone(disk.volume, reading);
      if (moment === undefined) throw cannotClone(disk);
      opened.set(disk.volume.id, moment);
    }
  }
}
