import { isDeepStrictEqual } from 'node:util';
import { Inject, Injectable } from '@nestjs/common';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Caller } from '../../core/access/caller.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { refuseProtectedStart } from '../core/security-keys.js';
import { GuestProblems } from '../guest/guest-problems.js';
import { InstanceFreezeService } from './instance-freeze.service.js';
import { type BootOptions, GuestBoot, isBoot } from './start/guest-boot.js';
import { HostPreparation, type PreparedStart } from './start/host-preparation.js';
import { StartChecks } from './start/start-checks.js';
import { type StartEvent, StartRecords } from './start/start-records.js';

export interface StartOptions extends BootOptions {
  readonly event?: StartEvent;
}

/** Runs the steps of a start in order. */
@Injectable()
export class InstanceStartService {
  constructor(
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(StartChecks) private readonly checks: StartChecks,
    @Inject(StartRecords) private readonly records: StartRecords,
    @Inject(HostPreparation) private readonly host: HostPreparation,
    @Inject(GuestBoot) private readonly guest: GuestBoot,
    @Inject(InstanceFreezeService) private readonly freezer: InstanceFreezeService,
    @Inject(GuestProblems) private readonly problems: GuestProblems,
  ) {}

  /** Must be called while holding the instance's lock. A frozen instance is resumed. */
  async start(caller: Caller | undefined, given: InstanceRecord, signal: AbortSignal, options: StartOptions = {}): Promise<void> {
    const leaseEpoch = await this.checks.untilOwned(given, signal);
    if (this.runtime.isFrozen(given.id)) return this.freezer.unfreeze(caller, given);
    this.checks.requireStartable(given);
    const { instance, prepared } = await this.prepare(caller, given.id, leaseEpoch, options);
    const handle = await this.records.whileBooting(instance, () => this.guest.boot(caller, instance, prepared.spec, signal, options));
    await this.records.recordStart(caller, instance, options.event ?? 'instance-started', isBoot(options), prepared);
    await this.checks.paths.known.note(instance);
    this.problems.reportStart(caller, instance, handle);
  }

  private async prepare(
    caller: Caller | undefined,
    id: number,
    leaseEpoch: string,
    options: StartOptions,
  ): Promise<{ instance: InstanceRecord; prepared: PreparedStart }> {
    const instance = await this.records.completeConfig(id);
    // A VM that arrives by live migration is running already.
    if (options.arrive === undefined) refuseProtectedStart(instance);
    this.checks.refuseConflicts(instance);
    await this.checks.paths.require(caller, instance);
    try {
      return { instance, prepared: await this.host.prepare(instance, leaseEpoch) };
    } catch (error) {
      // The rename of a volume or a network changes the devices without waiting for the instance's lock.
      const now = await this.records.completeConfig(id).catch(() => instance);
      if (isDeepStrictEqual(now.expandedDevices, instance.expandedDevices)) throw error;
      return this.prepare(caller, id, leaseEpoch, options);
    }
  }
}
