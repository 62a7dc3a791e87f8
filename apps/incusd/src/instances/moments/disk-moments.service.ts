import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault } from '@incus/base/fault.js';
import { Locks } from '@incus/base/locks.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import { ChangeRecords } from '@incus/drivers/disk/changes/change-records.js';
import type { DiskMoment } from '@incus/drivers/disk/disk-moment.js';
import { hasMoments } from '@incus/drivers/instance/capabilities/disk-moments.js';
import { Log } from '../../log.js';
import type { DiskMoments, MomentsRequest } from '../../storage/core/disk-moments.port.js';
import { driverRef } from '../core/driver-ref.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { MomentOpener } from './moment-opener.js';
import { type MomentPlan, MomentPlanner, recordKey } from './moment-plan.js';
import { Reading } from './reading.js';

const ATTEMPTS = 3;

/** A reader waits for all others that have its VM or one of its volumes. All are locked in the same order. */
const lockKeysOf = ({ instance, disks }: MomentPlan): string[] =>
  [...(instance === undefined ? [] : [`instance ${instance.id}`]), ...disks.map(({ volume }) => `volume ${volume.id}`)].sort();

/** See decision 42. */
@Injectable()
export class DiskMomentsService implements DiskMoments {
  private readonly locks = new Locks();
  private readonly readings = new Set<Reading>();

  constructor(
    @Inject(MomentPlanner) private readonly planner: MomentPlanner,
    @Inject(MomentOpener) private readonly opener: MomentOpener,
    @Inject(ChangeRecords) private readonly records: ChangeRecords,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Log private readonly log: Log,
  ) {}

  /** An export must not outlive the daemon, which watches its free space. */
  async stop(): Promise<void> {
    await Promise.all([...this.readings].map((reading) => reading.end(new Fault('unavailable', 'The server is shutting down'))));
  }

  async read<T>(request: MomentsRequest, work: (moments: readonly DiskMoment[]) => Promise<T>): Promise<T> {
    const { signal } = request;
    for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
      signal.throwIfAborted();
      const reader = request.disks[0]?.reader ?? '';
      const reading = new Reading(reader, (error) => this.log.warn({ err: error, reader }, 'could not clean up after reading disks'));
      const cancel = (): void => reading.interrupt(signal.reason);
      signal.addEventListener('abort', cancel);
      this.readings.add(reading);
      try {
        const moments = await reading.unlessInterrupted(() => this.open(request, reading));
        if (moments !== undefined) return await work(moments.map((moment) => reading.guard(moment)));
      } finally {
        signal.removeEventListener('abort', cancel);
        await reading.end();
        this.readings.delete(reading);
      }
    }
    throw conflict('The instances that use the disks are being started or stopped; retry');
  }

  async forget(volume: StorageVolumeRecord, reader: string): Promise<void> {
    const bitmaps = await this.records.forget(recordKey(volume), reader);
    if (bitmaps.length === 0) return;
    for (const instance of this.planner.localUsersOf(volume)) {
      const driver = this.runtime.driver(instance.type);
      if (hasMoments(driver)) await driver.moments.removeBitmaps(driverRef(instance), bitmaps);
    }
  }

  /** @returns Undefined if the plan is out of date. */
  private async open(request: MomentsRequest, reading: Reading): Promise<DiskMoment[] | undefined> {
    const keys = lockKeysOf(this.planner.plan(request));
    for (const key of keys) await this.lock(key, reading);
    const plan = this.planner.plan(request);
    if (lockKeysOf(plan).some((key) => !keys.includes(key))) return undefined;
    if (request.quiesce && plan.instance !== undefined) await this.quiesce(plan.instance);
    return this.opener.open(request, plan, reading);
  }

  /** The lock lasts until the reading has freed everything. */
  private lock(key: string, reading: Reading): Promise<void> {
    return new Promise((resolve, reject) => {
      void this.locks.run(key, async () => {
        if (reading.signal.aborted) return reject(reading.signal.reason);
        resolve();
        await reading.untilFree();
      });
    });
  }

  /** Best effort: without a flush, the moment is still crash-consistent. */
  private async quiesce(instance: InstanceRecord): Promise<void> {
    const driver = this.runtime.driver(instance.type);
    if (!hasMoments(driver) || !this.runtime.isRunning(instance.id) || this.runtime.isFrozen(instance.id)) return;
    await driver.moments.flushGuest(this.specs.known(instance)).catch((error: unknown) => {
      this.log.warn({ err: error, instance: instance.name, project: instance.project }, 'could not flush the file systems of a guest');
    });
  }
}
