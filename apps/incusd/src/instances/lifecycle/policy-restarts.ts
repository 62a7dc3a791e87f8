import { Inject, Injectable } from '@nestjs/common';
import { EXIT_STATUS_KEY, type RestartPolicy, restartPolicyOf } from '@incus/api/instances/restart-policy.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { publicMessageOf } from '@incus/base/fault.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { findNodeById } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { areRestartsPaused } from '@incus/db/repositories/workflows/workflows.repository.js';
import { clock } from '../../core/clock.js';
import { Log } from '../../core/log.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { WarningsService } from '../../core/warnings/warnings.service.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { isStartProtected } from '../core/security-keys.js';
import { isMeantToRun } from '../core/meant-to-run.js';
import type { EndCause } from '../core/end-cause.js';
import { InstanceRestartService } from './instance-restart.service.js';
import { PowerQueue } from './power-queue.js';
import { type StopRecord, StopRecords } from './stop-records.js';
import { startsAtBoot } from '../core/starts-at-boot.js';

const FIRST_PAUSE_MS = 100;
/** While a workflow has paused the restarts. */
const HELD_PAUSE_MS = 1_000;
const LONGEST_PAUSE_MS = 60_000;
/** After a run of this length, the pause is the shortest again. */
const STABLE_RUN_MS = 10_000;

export interface RunEnd {
  /** Undefined: unknown, which counts as a failure. */
  readonly exitStatus: number | undefined;
  readonly ranMs: number;
}

export interface Restarts {
  /** Since the last start by a user. */
  readonly count: number;
  readonly pauseMs: number;
}

/** Docker's rules. @returns Undefined if the instance stays stopped. */
export function nextRestart(policy: RestartPolicy, last: Restarts | undefined, { exitStatus, ranMs }: RunEnd): Restarts | undefined {
  const count = (last?.count ?? 0) + 1;
  if ((policy.onlyOnFailure && exitStatus === 0) || count > policy.restartsMax) return undefined;
  return { count, pauseMs: last === undefined || ranMs >= STABLE_RUN_MS ? FIRST_PAUSE_MS : Math.min(LONGEST_PAUSE_MS, 2 * last.pauseMs) };
}

/** Undefined while `boot.autorestart` is off. */
export const activePolicy = ({ expandedConfig }: InstanceRecord): RestartPolicy | undefined =>
  isTrue(expandedConfig['boot.autorestart']) ? restartPolicyOf(expandedConfig) : undefined;

/** Restarts instances by `boot.autorestart.policy`. During a pause the last power state stays RUNNING, so a new daemon resumes. */
@Injectable()
export class PolicyRestarts {
  private readonly restarts = new Map<number, Restarts>();
  private readonly pauses = new Map<number, NodeJS.Timeout>();
  private readonly warned = new Set<number>();
  private isStopped = false;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(PowerQueue) private readonly queue: PowerQueue,
    @Inject(StopRecords) private readonly records: StopRecords,
    @Inject(InstanceRestartService) private readonly starts: InstanceRestartService,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {}

  stop(): void {
    this.isStopped = true;
    for (const timer of this.pauses.values()) clearTimeout(timer);
  }

  /** Records that a guest ended without a stop request, and schedules a restart if its policy asks for one. */
  async afterEnd(instance: InstanceRecord, policy: RestartPolicy, cause: EndCause, ranMs: number): Promise<void> {
    const next = nextRestart(policy, this.restarts.get(instance.id), { exitStatus: cause.exit_status, ranMs });
    const startsAgain = next !== undefined && !isStartProtected(instance);
    if (startsAgain) this.plan(instance, next);
    else this.forget(instance.id);
    const how = { ...cause, event: 'instance-shutdown', isRestart: startsAgain } as const;
    await this.records.record(instance, { ...how, startsAgain, keepsEphemeral: next !== undefined });
  }

  /** At the start of the daemon: resumes the pauses of instances that do not start with it anyway. */
  resume(instances: readonly InstanceRecord[]): void {
    for (const instance of instances) {
      const isPaused = Boolean(instance.config[EXIT_STATUS_KEY]) && !this.pauses.has(instance.id) && this.isWanted(instance.id);
      if (isPaused && !startsAtBoot(instance)) this.plan(instance, { count: 1, pauseMs: FIRST_PAUSE_MS });
    }
  }

  isWaiting(id: number): boolean {
    return (this.pauses.has(id) || this.runtime.awaitingPaths.has(id)) && !this.runtime.isRunning(id);
  }

  /**
   * It is down, but counts as running until it gets a stop. Either an evacuation has stopped it, and the restore of this member would
   * start it. Or it has ended with its host, and a workflow is about to restore its volumes.
   */
  awaitsRestore(instance: InstanceRecord): boolean {
    if (!isMeantToRun(instance) || this.runtime.isRunning(instance.id)) return false;
    return this.store.readNow((view) => findNodeById(view, instance.nodeId)?.state === 'evacuated' || areRestartsPaused(view, instance.id));
  }

  /** A stop during the pause, or before the restore. Must be called while holding the instance's lock. */
  async stopWaiting(instance: InstanceRecord, how: StopRecord): Promise<void> {
    await this.records.record(instance, how);
    this.runtime.awaitingPaths.delete(instance.id);
    this.forget(instance.id);
  }

  /** After a start by a user. A guest that has ended again already keeps its pause. */
  resetCount(id: number): void {
    if (this.runtime.isRunning(id)) this.forget(id);
  }

  /** Ends the pause, and the count. */
  forget(id: number): void {
    this.endPause(id);
    this.restarts.delete(id);
  }

  private endPause(id: number): void {
    clearTimeout(this.pauses.get(id));
    this.pauses.delete(id);
    if (this.warned.delete(id)) this.warnings.resolve({ kind: 'autostartFailure', entity: { type: 'instance', id } });
  }

  private plan(instance: InstanceRecord, next: Restarts, pauseMs = next.pauseMs): void {
    if (this.isStopped) return;
    const restart = (): void => void this.restart(instance, next).catch((error: unknown) => this.failed(instance, next, error));
    this.restarts.set(instance.id, next);
    clearTimeout(this.pauses.get(instance.id));
    this.pauses.set(instance.id, clock.after(pauseMs, restart));
  }

  private restart(given: InstanceRecord, planned: Restarts): Promise<void> {
    const { id } = given;
    return this.queue.run(given, { activity: 'restart' }, async () => {
      if (this.isStopped || this.restarts.get(id) !== planned) return;
      const instance = await this.queue.current(given);
      if (!this.isWanted(id)) return this.giveUp(instance);
      if (this.store.readNow((view) => areRestartsPaused(view, id))) return this.plan(instance, planned, HELD_PAUSE_MS);
      await this.starts.restartAutomatically(instance);
      // The guest may have ended again already.
      if (this.restarts.get(id) === planned) this.endPause(id);
    });
  }

  /** A start that fails counts as a failed run. */
  private failed(given: InstanceRecord, planned: Restarts, error: unknown): void {
    const { id } = given;
    if (this.isStopped || this.restarts.get(id) !== planned) return;
    const instance = this.find(id);
    if (instance?.nodeId !== this.thisMember.id || this.runtime.awaitingPaths.has(id)) return this.forget(id);
    const policy = activePolicy(instance);
    const next = policy === undefined ? undefined : nextRestart(policy, planned, { exitStatus: undefined, ranMs: 0 });
    const message = `Failed to restart the instance: ${publicMessageOf(error)}`;
    this.warnings.report({ kind: 'autostartFailure', message, entity: { type: 'instance', id } });
    if (next !== undefined) {
      this.warned.add(id);
      return this.plan(instance, next);
    }
    // The warning stays, since nothing else says why the instance is stopped.
    this.warned.delete(id);
    void this.runtime
      .exclusive(id, 'stop', async () => this.giveUp(await this.queue.current(instance)))
      .catch((cause: unknown) => this.log.error({ err: cause, instance: instance.name }, 'could not record the stop of an instance'));
  }

  /** Must be called while holding the instance's lock. An evacuation keeps the last power state, to start the instance later. */
  private async giveUp(instance: InstanceRecord): Promise<void> {
    this.forget(instance.id);
    if (this.runtime.isRunning(instance.id) || this.thisMember.isEvacuated || !isMeantToRun(instance)) return;
    const status = instance.config[EXIT_STATUS_KEY];
    const cause: EndCause = { reason: 'restart-abandoned', caller: undefined, ...(status && { exit_status: Number(status) }) };
    await this.records.record(instance, { ...cause, event: 'instance-stopped', keepsEphemeral: true });
  }

  private isWanted(id: number): boolean {
    const instance = this.find(id);
    if (instance?.nodeId !== this.thisMember.id || this.thisMember.isEvacuated || this.runtime.isRunning(id)) return false;
    return isMeantToRun(instance) && activePolicy(instance) !== undefined && !isStartProtected(instance);
  }

  private find(id: number): InstanceRecord | undefined {
    return this.store.readNow((view) => findInstanceById(view, id));
  }
}
