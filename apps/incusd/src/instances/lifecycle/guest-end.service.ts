import { Inject, Injectable } from '@nestjs/common';
import { isTrue } from '@incus/api/values/go-text.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { StopTarget } from '@incus/drivers/instance/driver.js';
import { clock } from '../../clock.js';
import { Log } from '../../log.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import { StoreOf } from '../../store.port.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { isStartProtected } from '../core/security-keys.js';
import { AutomaticRestarts } from './automatic-restarts.js';
import { InstanceRestartService } from './instance-restart.service.js';
import { PowerMachine, type WaitingRequest } from './power-machine.js';
import { type Cleanup, cleanupAction } from './power-state.js';
import { StopRecords } from './stop-records.js';

/** Handles the end of a guest. If no request waits for it (a power-off, reboot, crash or fence), this cleans up in the background. */
@Injectable()
export class GuestEndService {
  private readonly autoRestarts = new AutomaticRestarts();

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PowerMachine) private readonly machine: PowerMachine,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(StopRecords) private readonly records: StopRecords,
    @Inject(InstanceRestartService) private readonly restarts: InstanceRestartService,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {}

  /** A driver reports that a guest has ended. */
  onStopped(id: number, target: StopTarget): void {
    const cleanups = this.machine.send(id, { kind: 'guest-ended', target });
    this.runtime.stopped(id);
    for (const cleanup of cleanups)
      void this.cleanUp(id, cleanup)
        .catch((error: unknown) => this.log.error({ err: error, instance: id }, 'could not clean up after a stopped instance'))
        .finally(() => this.machine.send(id, { kind: 'cleanup-finished' }));
  }

  private async cleanUp(id: number, cleanup: Cleanup<WaitingRequest>): Promise<void> {
    const trial = this.runtime.trials.get(id);
    if (trial !== undefined) trial.endedBy = cleanup.target;
    const isFenced = cleanup.target === 'fenced';
    if (isFenced) this.runtime.noteFenced(id);
    const find = (view: View): InstanceRecord | undefined => findInstanceById(view, id);
    // A fenced member has no quorum, so it reads its own replica.
    const instance = isFenced ? this.store.readNow(find) : await this.store.read(find);
    if (instance === undefined) return;
    // The update decides what runs next.
    if (trial !== undefined) return this.records.release(instance);
    const action = cleanupAction(cleanup, {
      isOnThisMember: instance.nodeId === this.thisMember.id,
      takeAutoRestart: () => isTrue(instance.expandedConfig['boot.autorestart']) && this.autoRestarts.allow(id, clock.nowMs()),
    });
    if (action === 'record-stop')
      return this.records.record(instance, cleanup.killedBy?.record ?? { caller: undefined, event: 'instance-shutdown' });
    if (action === 'restart' && isStartProtected(instance))
      return this.records.record(instance, { caller: undefined, event: 'instance-shutdown', keepsEphemeral: true });
    await this.records.release(instance);
    if (action === 'release') return;
    // Not awaited: the start waits for this cleanup to finish.
    void this.runtime
      .exclusive(id, 'restart', () => this.restarts.restartAutomatically(instance))
      .catch((error: unknown) => this.log.error({ err: error, instance: instance.name }, 'could not restart an instance automatically'));
  }
}
