import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { pendingPromotions } from '@incus/db/repositories/replication/shared-volumes.js';
import { StoreOf } from '../../../core/store.port.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { checkDevicesAtStart } from '../../devices/device-rules.js';
import { requireDescribable } from '../../listing/backup-description.js';
import { SpecBuilder } from '../../spec/spec-builder.js';
import { PowerMachine } from '../power-machine.js';
import { Journal } from '../../../core/changes/journal.js';
import { moveSubject } from '../../../core/changes/records.js';
import { requireRestoredPaths } from './restored-paths.js';
import { PathChecks } from './path-checks.js';
import { refuseOriginalData } from './original-data.js';

/** Decides whether an instance may start now. */
@Injectable()
export class StartChecks {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(Journal) private readonly journal: Journal,
    @Inject(PowerMachine) private readonly machine: PowerMachine,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(PathChecks) readonly paths: PathChecks,
  ) {}

  /**
   * Waits for the cleanup after the previous run and, if others could start it, for this member's lease.
   * @returns The epoch of the lease that the start runs under. @throws Fault `unavailable` during a move
   */
  async untilOwned(instance: InstanceRecord, signal: AbortSignal): Promise<string> {
    await this.machine.untilCleanedUp(instance.id);
    if (this.specs.isLeased(instance)) await this.runtime.leaseRenewed(signal);
    const departures = this.journal.list('instance-move').filter(({ end }) => end === 'departure');
    if (departures.some(({ volume }) => moveSubject(volume) === moveSubject(instance)))
      throw new Fault('unavailable', 'The instance is being moved');
    return this.runtime.leaseEpoch;
  }

  /** @throws Fault if the instance runs, or its snapshot rows are inconsistent */
  requireStartable(instance: InstanceRecord): void {
    if (this.runtime.isRunning(instance.id)) throw new Fault('invalid', 'The instance is already running', coded('instance-started'));
    if (this.runtime.isHostStopping) throw new Fault('unavailable', 'The server is shutting down');
    this.store.readNow((view) => requireDescribable(view, instance));
    this.store.readNow((view) => requireRestoredPaths(view, instance));
    const [promoting] = this.store.readNow((view) => pendingPromotions(view, instance));
    if (promoting !== undefined)
      throw new Fault('unavailable', `The replica of the instance is not ready yet${promoting.error === '' ? '' : `: ${promoting.error}`}`);
  }

  /** @throws Fault if another instance uses one of its addresses, DNS names or exclusive volumes, or is the original of its data */
  refuseConflicts(instance: InstanceRecord): void {
    this.store.readNow((view) => refuseOriginalData(view, instance));
    this.store.readNow((view) => checkDevicesAtStart(view, instance, this.runtime));
  }
}
