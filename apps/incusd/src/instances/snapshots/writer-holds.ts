import { Inject, Injectable } from '@nestjs/common';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { Fault } from '@incus/base/fault.js';
import type { Caller } from '../../core/access/caller.js';
import { type EventHub, EventHubOf } from '../../core/events/event-hub.js';
import { eventOf } from '../core/instance-events.js';
import { InstanceRuntime, type LockOptions } from '../core/instance-runtime.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { ChangeRunner } from '../../core/changes/change-runner.js';
import { type Disk, onStall } from '../../core/stalls.js';
import { isTrue } from '@incus/api/values/go-text.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import { type Attachment, attachmentsOf, isOfRunning } from '@incus/db/repositories/storage/volume-attachments.js';
import type { Store } from '@incus/db/store/store.js';
import { isBetweenRestarts } from '@incus/api/instances/restart-policy.js';
import { sharedDriverOf } from '@incus/db/repositories/storage/remote-volumes.js';
import type { FreezeOptions } from '@incus/drivers/instance/driver.js';
import { WRITER_WAIT_MS } from '../../storage/custom-volumes/volume-instants.js';
import { LOCK_TIMEOUT_MS } from '../../core/changes/lock-wait.js';
import { StoreOf } from '../../core/store.port.js';
import { nested } from '../../storage/core/nested.js';
import type { Hold, VolumeWriters, Writers } from '../../storage/core/volume-writers.port.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';

type Resume = () => Promise<void>;

export const inLockOrder = (instances: readonly InstanceRecord[]): InstanceRecord[] =>
  [...new Map(instances.map((instance) => [instance.id, instance])).values()].sort((a, b) => a.id - b.id);

/** Freezes the instances that write to files while these are copied (decision 100). */
@Injectable()
export class WriterHolds implements VolumeWriters {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @EventHubOf private readonly events: EventHub,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  writersOf(volume: StorageVolumeRecord): Writers {
    const isShared = this.store.readNow((view) => sharedDriverOf(view, volume.pool)) !== undefined;
    const attached = this.writableAttachments(volume);
    return {
      here: inLockOrder(attached.map(({ instance }) => instance).filter((instance) => this.runsOrStarts(instance))),
      areElsewhere: isShared && attached.some((one) => isOfRunning(one) && !this.runsOrStarts(one.instance)),
    };
  }

  usersOf(volume: StorageVolumeRecord): InstanceRecord[] {
    return this.writableAttachments(volume).map(({ instance }) => instance);
  }

  isAttached(volume: StorageVolumeRecord): boolean {
    return this.store.readNow((view) => attachmentsOf(view, volume)).length > 0;
  }

  isStarting(id: number): boolean {
    return this.runtime.isStarting(id);
  }

  frozen<T>({ caller, writers, locked = [], timeoutMs = LOCK_TIMEOUT_MS, targets = [], signal }: Hold, work: () => Promise<T>): Promise<T> {
    const all = inLockOrder(writers);
    const unlocked = all.filter(({ id }) => !locked.includes(id));
    return this.withLocks(unlocked, { timeoutMs, signal }, () =>
      nested(all, (instance, inner) => this.stillFor(targets, caller, instance, inner), work),
    );
  }

  /** For a capture of several requests, which take the locks themselves. @returns Resumes the writers */
  async freezeAll(writers: readonly InstanceRecord[]): Promise<Resume> {
    const all = inLockOrder(writers);
    const resumes: Resume[] = [];
    const resumeAll = async (): Promise<void> => {
      for (const outcome of await Promise.allSettled(resumes.map((resume) => resume())))
        if (outcome.status === 'rejected') throw outcome.reason;
    };
    try {
      await this.withLocks(all, { timeoutMs: WRITER_WAIT_MS }, async () => {
        for (const instance of all) {
          const resume = await this.freeze(undefined, instance);
          if (resume !== undefined) resumes.push(() => this.resumeLocked(instance, resume));
        }
      });
    } catch (error) {
      await resumeAll();
      throw error;
    }
    return resumeAll;
  }

  /** A snapshot that found the guest frozen relies on that until it releases the lock. The guest also resumes if there is no lock to be had. */
  private async resumeLocked({ id }: InstanceRecord, resume: Resume): Promise<void> {
    try {
      await this.runtime.exclusive(id, 'freeze', resume);
    } finally {
      await resume();
    }
  }

  /** Runs `copy` with the guest frozen, unless it is stopped or already frozen. Must be called while holding the instance's lock. */
  async still<T>(caller: Caller | undefined, instance: InstanceRecord, copy: () => Promise<T>): Promise<T> {
    const resume = await this.freeze(caller, instance);
    try {
      return await copy();
    } finally {
      await resume?.();
    }
  }

  /** As {@link still}, but it shows neither in the status nor as an event, because it happens all the time. */
  async briefly(instance: InstanceRecord, work: () => Promise<void>): Promise<void> {
    const resume = await this.freeze(undefined, instance, { isBrief: true });
    try {
      await work();
      if (resume === undefined || instance.type !== 'container' || !this.runtime.isRunning(instance.id)) return;
      if (!(await this.runtime.driver(instance.type).isFrozen(this.specs.known(instance))))
        throw new Fault('internal', 'The instance was resumed during the update');
    } finally {
      await resume?.();
    }
  }

  /** For work that pauses and resumes the guest itself. If the daemon dies in between, the guest runs again. */
  async guarded<T>(instance: InstanceRecord, work: () => Promise<T>): Promise<T> {
    if (!this.runtime.isRunning(instance.id) || this.runtime.isFrozen(instance.id)) return work();
    const endGuard = await this.runtime.driver(instance.type).thawAfterCrash?.(this.specs.known(instance));
    return work().finally(endGuard);
  }

  /** As {@link still}. If a target stalls, the guest runs again at once, and the copy fails at its end. */
  async stillFor<T>(targets: readonly Disk[], caller: Caller | undefined, instance: InstanceRecord, copy: () => Promise<T>): Promise<T> {
    const resume = await this.freeze(caller, instance);
    if (resume === undefined) return copy();
    let isResumed = false;
    const unwatch = onStall(targets, () => {
      isResumed = true;
      // The second call below reports a failure.
      void Promise.allSettled([resume()]);
    });
    try {
      const result = await copy();
      if (isResumed)
        throw new Fault('unavailable', `The target pool stalled during the copy, so "${instance.name}" was resumed. Copy it again`);
      return result;
    } finally {
      unwatch();
      await resume();
    }
  }

  /** @returns false if the guest was not frozen: it may have been killed during the copy, or the freeze may have failed */
  async thaw(instance: InstanceRecord | undefined): Promise<boolean> {
    if (instance === undefined || !this.runtime.isFrozen(instance.id)) return false;
    await this.runtime.driver(instance.type).unfreeze(this.specs.known(instance));
    this.runtime.setFrozen(instance.id, false);
    return true;
  }

  /**
   * Every freeze for a capture passes here. After a crash, the driver's guard resumes the guest, or else the next daemon by a journal record.
   * @returns Resumes it, once. Undefined if it is stopped or already frozen.
   */
  private async freeze(caller: Caller | undefined, instance: InstanceRecord, options?: FreezeOptions): Promise<Resume | undefined> {
    if (!this.runtime.isRunning(instance.id) || this.runtime.isFrozen(instance.id)) return undefined;
    const record = { kind: 'instance-freeze', volume: this.specs.volumeOf(instance) } as const;
    const thaw = async (): Promise<void> => {
      if (options?.isBrief) return this.changes.end(record, () => this.endBrief(instance));
      if (await this.changes.end(record, () => this.thaw(instance))) this.events.lifecycle(eventOf(caller, 'instance-resumed', instance));
    };
    let endGuard: (() => void) | undefined;
    let resumed: Promise<void> | undefined;
    const resume = (): Promise<void> => (resumed ??= thaw().finally(endGuard));
    await this.changes.begin(record);
    try {
      const driver = this.runtime.driver(instance.type);
      const spec = this.specs.known(instance);
      endGuard = await driver.thawAfterCrash?.(spec);
      await driver.freeze(spec, options);
    } catch (error) {
      await resume();
      throw error;
    }
    if (options?.isBrief) return resume;
    this.runtime.setFrozen(instance.id, true);
    this.events.lifecycle(eventOf(caller, 'instance-paused', instance));
    return resume;
  }

  /** After a failure the status shows the freeze. */
  private async endBrief(instance: InstanceRecord): Promise<void> {
    if (!this.runtime.isRunning(instance.id)) return;
    try {
      await this.runtime.driver(instance.type).unfreeze(this.specs.known(instance));
    } catch (error) {
      this.runtime.setFrozen(instance.id, true);
      throw error;
    }
  }

  /** All locks come first, so that no guest is frozen while a different one is busy. */
  private withLocks<T>(instances: readonly InstanceRecord[], wait: LockOptions, work: () => Promise<T>): Promise<T> {
    return nested(instances, ({ id }, inner) => this.runtime.exclusive(id, 'snapshot', inner, wait), work);
  }

  private writableAttachments(volume: StorageVolumeRecord): Attachment[] {
    return this.store
      .readNow((view) => attachmentsOf(view, volume))
      .filter(({ instance, device }) => !isTrue(instance.expandedDevices[device]?.['readonly']));
  }

  /** Its lock either delays the start, or is free only when there is a guest to freeze. */
  runsOrStarts({ id, nodeId, config }: InstanceRecord): boolean {
    if (this.runtime.isActive(id)) return true;
    return nodeId === this.thisMember.id && isBetweenRestarts(config);
  }
}
