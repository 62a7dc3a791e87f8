import { Inject, Injectable } from '@nestjs/common';
import type { LocalStore } from '@incus/db/local/local-store.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Caller } from '../../access/caller.js';
import { type EventHub, EventHubOf } from '../../events/event-hub.js';
import { LocalStoreOf } from '../../store.port.js';
import { eventOf } from '../core/instance-events.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { SpecBuilder } from '../spec/spec-builder.js';

/** Freezes an instance while its files are copied. */
@Injectable()
export class RunningCopies {
  constructor(
    @LocalStoreOf private readonly local: LocalStore,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @EventHubOf private readonly events: EventHub,
  ) {}

  /**
   * Runs `copy` with the guest frozen, unless it is stopped or already frozen. Must be called inside the instance's turn. After a
   * crash, an intent note makes the next daemon resume the guest.
   */
  async still<T>(caller: Caller | undefined, instance: InstanceRecord, copy: () => Promise<T>): Promise<T> {
    if (!this.runtime.isRunning(instance.id) || this.runtime.isFrozen(instance.id)) return copy();
    const volume = this.specs.volumeOf(instance);
    const spec = this.specs.known(instance);
    const driver = this.runtime.driver(instance.type);
    this.local.noteVolumeIntent(volume, { kind: 'freeze' });
    try {
      await driver.freeze(spec);
      this.runtime.setFrozen(instance.id, true);
      this.events.lifecycle(eventOf(caller, 'instance-paused', instance));
      return await copy();
    } finally {
      // The guest may have been killed during the copy, or the freeze may have failed.
      if (this.runtime.isRunning(instance.id) && this.runtime.isFrozen(instance.id)) {
        await driver.unfreeze(spec);
        this.runtime.setFrozen(instance.id, false);
        this.events.lifecycle(eventOf(caller, 'instance-resumed', instance));
      }
      this.local.clearVolumeIntent(volume, { kind: 'freeze' });
    }
  }
}
