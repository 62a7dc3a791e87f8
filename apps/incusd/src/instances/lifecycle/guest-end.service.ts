import { Inject, Injectable } from '@nestjs/common';
import { isTrue } from '@incus/api/values/go-text.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { StopTarget } from '@incus/drivers/instance/driver.js';
import { clock } from '../../core/clock.js';
import { Log } from '../../core/log.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { isMeantToRun } from '../core/meant-to-run.js';
import { isStartProtected } from '../core/security-keys.js';
import type { EndCause } from '../core/end-cause.js';
import type { Crash } from '../ends/observed-ends.js';
import { AutomaticRestarts } from './automatic-restarts.js';
import { InstanceRestartService } from './instance-restart.service.js';
import { activePolicy, PolicyRestarts } from './policy-restarts.js';
import { PowerMachine, type WaitingRequest } from './power-machine.js';
import { type Cleanup, cleanupAction } from './power-state.js';
import { StopRecords } from './stop-records.js';

/** Handles the end of a guest. If no request waits for it (a power-off, reboot, crash or fence), this cleans up in the background. */
@Injectable()
export class GuestEndService {
  private readonly autoRestarts = new AutomaticRestarts();
  /** The guests that ended while the daemon was down, by instance. */
  private readonly missed = new Map<number, EndCause>();
  /** A driver reports a crash just before the stop. */
  private readonly crashes = new Map<number, Crash>();

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PowerMachine) private readonly machine: PowerMachine,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(StopRecords) private readonly records: StopRecords,
    @Inject(InstanceRestartService) private readonly restarts: InstanceRestartService,
    @Inject(PolicyRestarts) private readonly policies: PolicyRestarts,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {}

  onCrashed(id: number, crash: Crash): void {
    this.crashes.set(id, crash);
  }

  /** A driver reports that a guest has ended. */
  onStopped(id: number, target: StopTarget): void {
    const cleanups = this.machine.send(id, { kind: 'guest-ended', target });
    const ranMs = clock.nowMs() - (this.runtime.startedAtMs(id) ?? clock.nowMs());
    const crash = this.crashes.get(id);
    this.crashes.delete(id);
    this.runtime.stopped(id);
    for (const cleanup of cleanups)
      void this.cleanUp(id, cleanup, ranMs, crash)
        .catch((error: unknown) => this.log.error({ err: error, instance: id }, 'could not clean up after a stopped instance'))
        .finally(() => this.machine.send(id, { kind: 'cleanup-finished' }));
  }

  /** For an instance that a new daemon finds stopped. Call it before the driver releases the instance. */
  async findMissedEnd(instance: InstanceRecord): Promise<void> {
    if (isMeantToRun(instance)) this.missed.set(instance.id, await this.records.guests.observe(instance, undefined));
  }

  /**
   * Records those ends, once the database can be written, and resumes the pauses between restarts.
   * The last power state stays, unless `on-failure` finds a success.
   */
  async recordMissedEnds(instances: () => Promise<readonly InstanceRecord[]>): Promise<void> {
    for (const [id, cause] of this.missed) {
      this.missed.delete(id);
      if (cause.exit_status === undefined) {
        const instance = this.store.readNow((view) => findInstanceById(view, id));
        if (instance?.nodeId === this.thisMember.id && !this.runtime.isActive(id)) this.records.guests.noteMissed(instance, cause);
        continue;
      }
      const record = async (): Promise<void> => {
        const instance = await this.store.read((view) => findInstanceById(view, id));
        if (instance?.config['volatile.last_state.power'] !== 'RUNNING' || this.runtime.isRunning(id)) return;
        const startsAgain = cause.exit_status !== 0 || activePolicy(instance)?.onlyOnFailure !== true;
        await this.records.record(instance, { ...cause, event: 'instance-shutdown', startsAgain });
      };
      await this.runtime
        .exclusive(id, 'stop', record)
        .catch((error: unknown) => this.log.error({ err: error, instance: id }, 'could not record the exit status of an instance'));
    }
    this.policies.resume(await instances());
  }

  private async cleanUp(id: number, cleanup: Cleanup<WaitingRequest>, ranMs: number, crash: Crash | undefined): Promise<void> {
    const trial = this.runtime.trials.get(id);
    if (trial !== undefined) trial.endedBy = cleanup.target;
    const isFenced = cleanup.target === 'fenced';
    if (isFenced) this.runtime.noteFenced(id);
    const find = (view: View): InstanceRecord | undefined => findInstanceById(view, id);
    // A fenced member has no quorum, so it reads its own replica.
    const instance = isFenced ? this.store.readNow(find) : await this.store.read(find);
    if (instance === undefined) return;
    const cause = cleanup.killedBy?.record ?? (await this.records.guests.observe(instance, cleanup.target, crash));
    // The update decides what runs next.
    if (trial !== undefined) return this.records.release(instance, cause);
    const isOnThisMember = instance.nodeId === this.thisMember.id;
    const hasExited = isOnThisMember && cleanup.target === 'stop' && cleanup.killedBy === undefined;
    const policy = hasExited ? activePolicy(instance) : undefined;
    if (policy !== undefined) return this.policies.afterEnd(instance, policy, cause, ranMs);
    const action = cleanupAction(cleanup, {
      isOnThisMember,
      takeAutoRestart: () => isTrue(instance.expandedConfig['boot.autorestart']) && this.autoRestarts.allow(id, clock.nowMs()),
    });
    if (action === 'record-stop')
      return this.records.record(instance, cleanup.killedBy?.record ?? { ...cause, event: 'instance-shutdown' });
    if (action === 'restart' && isStartProtected(instance))
      return this.records.record(instance, { ...cause, event: 'instance-shutdown', keepsEphemeral: true });
    await this.records.release(instance, { ...cause, isRestart: action === 'restart' });
    if (action === 'release') return;
    // Not awaited: the start waits for this cleanup to finish.
    void this.runtime
      .exclusive(id, 'restart', () => this.restarts.restartAutomatically(instance))
      .catch((error: unknown) => this.log.error({ err: error, instance: instance.name }, 'could not restart an instance automatically'));
  }
}
