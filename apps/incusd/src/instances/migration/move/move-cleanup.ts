import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { Log } from '../../../core/log.js';
import { InstanceDevices } from '../../devices/instance-devices.js';
import { StoreOf } from '../../../core/store.port.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { SpecBuilder } from '../../spec/spec-builder.js';
import type { PlannedMove } from './move-planner.js';

/** Updates this member after a committed move. Failures are only logged, because the instance has moved. */
@Injectable()
export class MoveCleanup {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(InstanceDevices) private readonly devices: InstanceDevices,
    @Log private readonly log: Log,
  ) {}

  /** The instance is on another member now. */
  async afterDeparture({ instance }: Pick<PlannedMove, 'instance'>): Promise<void> {
    this.runtime.depart(instance.id);
    await this.forget(instance);
  }

  /** @param running The new spec of an instance that kept running. */
  async afterLocalMove({ instance, plan }: PlannedMove, running: InstanceSpec | undefined): Promise<void> {
    if (running !== undefined) return this.runtime.setApplied(instance.id, running);
    await this.forget(instance);
    await Undo.run((undo) => this.devices.reserve(plan.after, undo)).catch((error: unknown) =>
      this.log.warn({ reason: messageOf(error), instance: plan.to.name }, 'could not update DNS and DHCP after a rename'),
    );
  }

  /** Removes the driver's files and the address reservations that the instance had before the move. */
  private async forget(instance: InstanceRecord): Promise<void> {
    try {
      await this.runtime.driver(instance.type).forget({ id: instance.id, key: this.specs.volumeOf(instance).key });
      await this.devices.release(instance);
      await this.devices.reattach(
        instance,
        this.store.readNow((view) => findInstanceById(view, instance.id)),
      );
    } catch (error) {
      this.log.warn({ reason: messageOf(error), instance: instance.name }, 'could not delete all files of a moved instance');
    }
  }
}
