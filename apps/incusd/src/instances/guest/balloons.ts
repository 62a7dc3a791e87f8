import { Inject, Injectable } from '@nestjs/common';
import { quote } from '@incus/api/values/go-text.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { MemoryShortfall } from '@incus/drivers/instance/guest-reports.js';
import { watchesGuests } from '@incus/drivers/instance/capabilities/guest-watching.js';
import { clock } from '../../core/clock.js';
import { Log } from '../../core/log.js';
import { StoreOf } from '../../core/store.port.js';
import { WarningsService } from '../../core/warnings/warnings.service.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { SpecBuilder } from '../spec/spec-builder.js';

/** A change waits for the guest for up to 5 s, as in Incus. */
const POLLS = 20;
const POLL_MS = 250;
const LOOK_AGAIN_MS = 5_000;

const mebibytes = (bytes: number): string => `${Math.round(bytes / 2 ** 20)}MiB`;

/**
 * Warns of a running VM that has more memory than `limits.memory`, until its guest has released the rest or the VM stops.
 * The new limit stays: it is valid, and applies at the next start at the latest.
 */
@Injectable()
export class Balloons {
  /** The VMs that have a warning, with the timer of the next check. */
  private readonly timers = new Map<number, NodeJS.Timeout>();

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @Log private readonly log: Log,
  ) {}

  stop(): void {
    for (const timer of this.timers.values()) clearInterval(timer);
  }

  /** Waits some seconds for the guest after a change of its limit. Never fails. @returns The warning, if there is one. */
  async follow(before: InstanceRecord, after: InstanceRecord): Promise<string | undefined> {
    if (before.expandedConfig['limits.memory'] === after.expandedConfig['limits.memory']) return undefined;
    for (let poll = 0; poll < POLLS && (await this.shortfall(after)) !== undefined; poll++) await clock.sleep(POLL_MS);
    return this.check(after);
  }

  /** Never fails. @returns The warning, if there is one. */
  async check(instance: InstanceRecord): Promise<string | undefined> {
    const { id, name } = instance;
    const found = await this.shortfall(instance);
    if (found === undefined) {
      this.clear(id);
      return undefined;
    }
    const message = `Instance ${quote(name)} still has ${mebibytes(found.actualBytes)} of memory instead of ${mebibytes(found.wantedBytes)}: its guest needs the memory, or has no balloon driver. Restart it to apply the limit`;
    this.warnings.report({ kind: 'memoryNotReleased', message, entity: { type: 'instance', id } });
    if (!this.timers.has(id))
      this.timers.set(
        id,
        clock.every(LOOK_AGAIN_MS, () => void this.lookAgain(id)),
      );
    return message;
  }

  private async lookAgain(id: number): Promise<void> {
    const instance = this.store.readNow((view) => findInstanceById(view, id));
    if (this.runtime.isFailing(id)) return;
    if (instance === undefined || (await this.shortfall(instance)) === undefined) this.clear(id);
  }

  private clear(id: number): void {
    clearInterval(this.timers.get(id));
    if (this.timers.delete(id)) this.warnings.resolve({ kind: 'memoryNotReleased', entity: { type: 'instance', id } });
  }

  private async shortfall(instance: InstanceRecord): Promise<MemoryShortfall | undefined> {
    const driver = this.runtime.driver(instance.type);
    if (!watchesGuests(driver) || !this.runtime.isRunning(instance.id)) return undefined;
    try {
      return await driver.unreleasedMemory(this.specs.known(instance));
    } catch (error) {
      this.log.warn({ err: error, instance: instance.name }, 'could not read the memory size of a VM');
      return undefined;
    }
  }
}
