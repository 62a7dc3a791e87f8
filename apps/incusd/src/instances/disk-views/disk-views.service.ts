import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault } from '@incus/base/fault.js';
import { Locks } from '@incus/base/locks.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import { ChangeRecords } from '@incus/drivers/disk/changes/change-records.js';
import type { DiskView } from '@incus/drivers/disk/disk-view.js';
import { hasDiskViews } from '@incus/drivers/instance/capabilities/disk-views.js';
import { Log } from '../../core/log.js';
import type { DiskViews, DiskViewsRequest } from '../../storage/core/disk-views.port.js';
import { driverRef } from '../core/driver-ref.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { ViewOpener } from './view-opener.js';
import { type ViewPlan, ViewPlanner, recordKey } from './view-plan.js';
import { DiskReadSession } from './disk-read-session.js';

const ATTEMPTS = 3;

/** A reader waits for all others that have its VM or one of its volumes. All are locked in the same order. */
const lockKeysOf = ({ instance, disks }: ViewPlan): string[] =>
  [...(instance === undefined ? [] : [`instance ${instance.id}`]), ...disks.map(({ volume }) => `volume ${volume.id}`)].sort();

/** See decision 42. */
@Injectable()
export class DiskViewsService implements DiskViews {
  private readonly locks = new Locks();
  private readonly sessions = new Set<DiskReadSession>();

  constructor(
    @Inject(ViewPlanner) private readonly planner: ViewPlanner,
    @Inject(ViewOpener) private readonly opener: ViewOpener,
    @Inject(ChangeRecords) private readonly records: ChangeRecords,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Log private readonly log: Log,
  ) {}

  /** An export must not outlive the daemon, which watches its free space. */
  async stop(): Promise<void> {
    await Promise.all([...this.sessions].map((session) => session.end(new Fault('unavailable', 'The server is shutting down'))));
  }

  async read<T>(request: DiskViewsRequest, work: (views: readonly DiskView[]) => Promise<T>): Promise<T> {
    const { signal } = request;
    for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
      signal.throwIfAborted();
      const reader = request.disks[0]?.reader ?? '';
      const session = new DiskReadSession(reader, (error) =>
        this.log.warn({ err: error, reader }, 'could not clean up after reading disks'),
      );
      const cancel = (): void => session.interrupt(signal.reason);
      signal.addEventListener('abort', cancel);
      this.sessions.add(session);
      try {
        const views = await session.unlessInterrupted(() => this.open(request, session));
        if (views !== undefined) return await work(views.map((view) => session.guard(view)));
      } finally {
        signal.removeEventListener('abort', cancel);
        await session.end();
        this.sessions.delete(session);
      }
    }
    throw conflict('The instances that use the disks are being started or stopped; retry');
  }

  async forget(volume: StorageVolumeRecord, reader: string): Promise<void> {
    const bitmaps = await this.records.forget(recordKey(volume), reader);
    if (bitmaps.length === 0) return;
    for (const instance of this.planner.localUsersOf(volume)) {
      const driver = this.runtime.driver(instance.type);
      if (hasDiskViews(driver)) await driver.diskViews.removeBitmaps(driverRef(instance), bitmaps);
    }
  }

  /** @returns Undefined if the plan is out of date. */
  private async open(request: DiskViewsRequest, session: DiskReadSession): Promise<DiskView[] | undefined> {
    const keys = lockKeysOf(this.planner.plan(request));
    for (const key of keys) await this.lock(key, session);
    const plan = this.planner.plan(request);
    if (lockKeysOf(plan).some((key) => !keys.includes(key))) return undefined;
    if (request.quiesce && plan.instance !== undefined) await this.quiesce(plan.instance);
    return this.opener.open(request, plan, session);
  }

  /** The lock lasts until the session has freed everything. */
  private lock(key: string, session: DiskReadSession): Promise<void> {
    return new Promise((resolve, reject) => {
      void this.locks.run(key, async () => {
        if (session.signal.aborted) return reject(session.signal.reason);
        resolve();
        await session.untilFree();
      });
    });
  }

  /** Best effort: without a flush, the view is still crash-consistent. */
  private async quiesce(instance: InstanceRecord): Promise<void> {
    const driver = this.runtime.driver(instance.type);
    if (!hasDiskViews(driver) || !this.runtime.isRunning(instance.id) || this.runtime.isFrozen(instance.id)) return;
    await driver.diskViews.flushGuest(this.specs.known(instance)).catch((error: unknown) => {
      this.log.warn({ err: error, instance: instance.name, project: instance.project }, 'could not flush the file systems of a guest');
    });
  }
}
