import { Inject, Injectable } from '@nestjs/common';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Caller } from '../../access/caller.js';
import { type EventHub, EventHubOf } from '../../events/event-hub.js';
import { eventOf } from '../core/instance-events.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { ChangeRunner } from '../../changes/change-runner.js';

/** Freezes an instance while its files are copied. */
@Injectable()
export class RunningCopies {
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
    try {
      await this.runtime.driver(instance.type).freeze(this.specs.known(instance));
      this.runtime.setFrozen(instance.id, true);
      this.events.lifecycle(eventOf(caller, 'instance-paused', instance));
      return await copy();
    } finally {
      if (await this.changes.end(record, () => this.thaw(instance))) this.events.lifecycle(eventOf(caller, 'instance-resumed', instance));
    }
  }

  /** @returns false if the guest was not frozen: it may have been killed during the copy, or the freeze may have failed */
  async thaw(instance: InstanceRecord | undefined): Promise<boolean> {
    if (instance === undefined || !this.runtime.isFrozen(instance.id)) return false;
    await this.runtime.driver(instance.type).unfreeze(this.specs.known(instance));
    this.runtime.setFrozen(instance.id, false);
    return true;
  }
}
