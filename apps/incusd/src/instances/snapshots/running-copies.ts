import { Inject, Injectable } from '@nestjs/common';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { Fault } from '@incus/base/fault.js';
import type { Caller } from '../../core/access/caller.js';
import { type EventHub, EventHubOf } from '../../core/events/event-hub.js';
import { eventOf } from '../core/instance-events.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { ChangeRunner } from '../../core/changes/change-runner.js';
import { type Disk, onStall } from '../../core/stalls.js';

/** Freezes an instance while its files are copied. */
@Injectable()
export class RunningCopies {
  /** By the ID of each guest that is frozen here: resumes it, once. */
  private readonly releases = new Map<number, () => Promise<void>>();

  constructor(
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @EventHubOf private readonly events: EventHub,
  ) {}

  /**
   * Runs `copy` with the guest frozen, unless it is stopped or already frozen. Must be called while holding the instance's lock. After a
   * crash, a journal record makes the next daemon resume the guest.
   */
  async still<T>(caller: Caller | undefined, instance: InstanceRecord, copy: () => Promise<T>): Promise<T> {
    if (!this.runtime.isRunning(instance.id) || this.runtime.isFrozen(instance.id)) return copy();
    const record = { kind: 'instance-freeze', volume: this.specs.volumeOf(instance) } as const;
    await this.changes.begin(record);
    let released: Promise<void> | undefined;
    const resume = async (): Promise<void> => {
      if (await this.changes.end(record, () => this.thaw(instance))) this.events.lifecycle(eventOf(caller, 'instance-resumed', instance));
    };
    const release = (): Promise<void> => (released ??= resume());
    try {
      await this.runtime.driver(instance.type).freeze(this.specs.known(instance));
      this.runtime.setFrozen(instance.id, true);
      this.events.lifecycle(eventOf(caller, 'instance-paused', instance));
      this.releases.set(instance.id, release);
      return await copy();
    } finally {
      this.releases.delete(instance.id);
      await release();
    }
  }

  /** As {@link still}. If a target stalls, the guest runs again at once, and the copy fails at its end. */
  stillFor<T>(targets: readonly Disk[], caller: Caller | undefined, instance: InstanceRecord, copy: () => Promise<T>): Promise<T> {
    return this.still(caller, instance, async () => {
      const release = this.releases.get(instance.id);
      if (release === undefined) return copy();
      let isReleased = false;
      const unwatch = onStall(targets, () => {
        isReleased = true;
        // The end of `still` reports a failure.
        void Promise.allSettled([release()]);
      });
      const result = await copy().finally(unwatch);
      if (isReleased)
        throw new Fault('unavailable', `The target pool stalled during the copy, so "${instance.name}" was resumed. Copy it again`);
      return result;
    });
  }

  /** @returns false if the guest was not frozen: it may have been killed during the copy, or the freeze may have failed */
  async thaw(instance: InstanceRecord | undefined): Promise<boolean> {
    if (instance === undefined || !this.runtime.isFrozen(instance.id)) return false;
    await this.runtime.driver(instance.type).unfreeze(this.specs.known(instance));
    this.runtime.setFrozen(instance.id, false);
    return true;
  }
}
