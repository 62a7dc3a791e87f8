import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { invalid, notImplemented } from '@incus/base/fault.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { type InstanceRecord, setInstanceStateful } from '@incus/db/repositories/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { InstanceDriver, InstanceHandle } from '@incus/drivers/instance/driver.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { canKeepState, type StateKeeping } from '@incus/drivers/instance/capabilities/state-keeping.js';
import { StoreOf } from '../../store.port.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { runningSpec } from '../spec/running-spec.js';
import { SpecBuilder } from '../spec/spec-builder.js';

/** In the instance's volume, as stock servers have it. */
const fileOf = ({ volumePath }: InstanceSpec): string => join(volumePath, 'state');

/**
 * What an instance had in memory when it was stopped.
 *
 * It belongs to the disks as they were then. So the record says that there is one only while the instance is stopped: should the
 * daemon die during a start, the memory is lost rather than used with disks that have changed since.
 */
@Injectable()
export class SavedMemory {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
  ) {}

  /** @throws Fault for an instance whose memory cannot be kept */
  require(
    { type, expandedConfig }: Pick<InstanceRecord, 'type' | 'expandedConfig'>,
    action: 'stop' | 'start',
  ): InstanceDriver & StateKeeping {
    const driver = this.keeper({ type }, 'stateful stop and start of containers');
    if (!isTrue(expandedConfig['migration.stateful']))
      throw invalid(`Stateful ${action} requires that the instance has migration.stateful be set to true`);
    return driver;
  }

  /** @param feature What is not there for containers. @throws Fault `not-implemented` */
  keeper({ type }: Pick<InstanceRecord, 'type'>, feature: string): InstanceDriver & StateKeeping {
    const driver = this.runtime.driver(type);
    if (!canKeepState(driver)) throw notImplemented(feature);
    return driver;
  }

  /**
   * For a snapshot of a running instance, which has the memory beside the disks.
   * @param copyDisks Copies the volume, while the instance stands still.
   */
  async copy(instance: InstanceRecord, signal: AbortSignal, copyDisks: () => Promise<void>): Promise<void> {
    const driver = this.keeper(instance, 'stateful snapshots of containers');
    const spec = await runningSpec(this.runtime, this.specs, instance);
    try {
      await driver.copyState(spec, fileOf(spec), signal, copyDisks);
    } finally {
      await rm(fileOf(spec), { force: true });
    }
  }

  /** Ends the instance; recording the end is the caller's. On failure it runs on, also when the cluster has no quorum. */
  async stop(instance: InstanceRecord, signal: AbortSignal): Promise<void> {
    const driver = this.require(instance, 'stop');
    const spec = await runningSpec(this.runtime, this.specs, instance);
    await driver.saveState(spec, fileOf(spec), signal, () => this.note(instance, true));
  }

  /** A record that timed out may have been stored all the same, after the file was removed. */
  has(instance: InstanceRecord): boolean {
    return instance.stateful && existsSync(fileOf(this.specs.known(instance)));
  }

  async start(instance: InstanceRecord, spec: InstanceSpec, signal: AbortSignal): Promise<InstanceHandle> {
    const driver = this.require(instance, 'start');
    if (!instance.stateful) throw invalid('Instance has no existing state to restore');
    if (!this.has(instance)) throw invalid('The saved state of the instance is missing: start it with --stateless');
    await this.note(instance, false);
    try {
      return await driver.startFromState(spec, fileOf(spec), signal);
    } catch (error) {
      // Without the file the instance has run, and may have changed its disks.
      if (existsSync(fileOf(spec))) await this.note(instance, true);
      throw error;
    }
  }

  /** At the daemon's start: removes what an earlier one had not finished, and lets the instance go on that stood still for it. */
  async removeLeftover(instance: InstanceRecord): Promise<void> {
    const driver = this.runtime.driver(instance.type);
    const isKept = instance.stateful && !this.runtime.isRunning(instance.id);
    if (isKept || !canKeepState(driver)) return;
    const spec = this.specs.known(instance);
    if (existsSync(fileOf(spec))) {
      if (this.runtime.isFrozen(instance.id)) {
        await driver.unfreeze(spec);
        this.runtime.setFrozen(instance.id, false);
      }
      await rm(fileOf(spec), { force: true });
    }
    if (instance.stateful) await this.note(instance, false);
  }

  /** Before a start without it. There may also be one that came with a snapshot. */
  async drop(instance: InstanceRecord, spec: InstanceSpec): Promise<void> {
    if (!canKeepState(this.runtime.driver(instance.type))) return;
    if (instance.stateful) await this.note(instance, false);
    await rm(fileOf(spec), { force: true });
  }

  private note({ id }: InstanceRecord, isKept: boolean): Promise<void> {
    return this.store.transaction((tx) => setInstanceStateful(tx, id, isKept));
  }
}
