import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Caller } from '../../core/access/caller.js';
import { END_REPORT_MS, InstanceRuntime } from '../core/instance-runtime.js';
import type { EndCause } from '../core/end-cause.js';
import { GuestProblems } from '../guest/guest-problems.js';
import { SavedMemory } from '../guest/saved-state.js';
import type { Transit } from '../guest/state-transits.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { ownStopMs, STOP_TIMEOUT_MS } from './power-actions.js';
import { PowerQueue } from './power-queue.js';
import { type StopRecord, StopRecords } from './stop-records.js';
import { isApplication } from '@incus/api/instances/oci-config.js';
import { isFalse } from '@incus/api/values/go-text.js';

export interface StopOptions {
  readonly force: boolean;
  /** For a clean shutdown; 0: the default. */
  readonly timeoutMs: number;
  /** Ends the wait for a clean shutdown. The guest may still shut down. */
  readonly signal?: AbortSignal;
}

export const KILL: StopOptions = { force: true, timeoutMs: 0 };

/** Ends running guests. Every method must be called while holding the instance's lock. */
@Injectable()
export class InstanceStopService {
  constructor(
    @Inject(PowerQueue) private readonly queue: PowerQueue,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(GuestProblems) private readonly problems: GuestProblems,
    @Inject(SavedMemory) private readonly memory: SavedMemory,
    @Inject(StopRecords) private readonly records: StopRecords,
  ) {}

  /** Ends the guest and records the stop. @param isDoomed See `StopRecord`. */
  stop(caller: Caller | undefined, instance: InstanceRecord, how: StopOptions, isDoomed = false): Promise<void> {
    return this.whileStopping(instance, async () => {
      await this.endGuest(instance, how);
      await this.records.record(instance, {
        caller,
        reason: 'requested',
        event: how.force ? 'instance-stopped' : 'instance-shutdown',
        isDoomed,
      });
    });
  }

  /** As {@link stop}. The guest is killed unless it shuts down within `graceMs`. */
  stopWithin(instance: InstanceRecord, graceMs: number, record: StopRecord): Promise<void> {
    return this.whileStopping(instance, async () => {
      await this.endWithin(instance, graceMs);
      await this.records.record(instance, record);
    });
  }

  /** Saves the guest's state, ends it and records the stop. On failure the guest keeps running. */
  async stopStateful(caller: Caller | undefined, instance: InstanceRecord, signal: AbortSignal): Promise<void> {
    await this.save(instance, signal);
    await this.records.record(instance, { caller, reason: 'requested', event: 'instance-stopped' });
  }

  /** Ends a guest that is about to be started again. Its power state stays RUNNING, so after a crash the next daemon starts it. */
  async interrupt(instance: InstanceRecord, how: StopOptions, cause: EndCause): Promise<void> {
    await this.end(instance, how);
    await this.records.release(instance, { ...cause, isRestart: true });
  }

  /** As {@link interrupt}, and saves the guest's state. On failure the guest keeps running. */
  async interruptWithMemory(instance: InstanceRecord, signal: AbortSignal, cause: EndCause, transit?: Transit): Promise<void> {
    await this.save(instance, signal, transit);
    await this.records.release(instance, cause);
  }

  /** As {@link interrupt}. The guest is killed unless it shuts down within `graceMs`. */
  async interruptWithin(instance: InstanceRecord, graceMs: number, cause: EndCause): Promise<void> {
    await this.whileStopping(instance, () => this.endWithin(instance, graceMs));
    await this.records.release(instance, { ...cause, isRestart: true });
  }

  /** Ends the guest. The caller records the stop. */
  end(instance: InstanceRecord, how: StopOptions): Promise<void> {
    return this.whileStopping(instance, () => this.endGuest(instance, how));
  }

  /** As {@link end}, and saves the guest's state. On failure the guest keeps running. */
  async save(instance: InstanceRecord, signal: AbortSignal, transit?: Transit): Promise<void> {
    this.problems.refuseIfHalted(instance, 'save its state');
    await this.whileStopping(instance, async () => {
      const ended = this.runtime.untilStopped(instance.id, undefined);
      await this.runtime.whileDrained(instance.id, async () => {
        await this.memory.stop(instance, signal, transit);
        await ended;
      });
    });
  }

  /** While `work` runs, the end of the guest triggers neither a background cleanup nor a restart. */
  private async whileStopping({ id }: InstanceRecord, work: () => Promise<void>): Promise<void> {
    this.queue.send(id, { kind: 'stop-began' });
    try {
      await work();
    } finally {
      this.queue.send(id, { kind: 'stop-finished' });
    }
  }

  private async endWithin(instance: InstanceRecord, graceMs: number): Promise<void> {
    // Whatever keeps it from a clean shutdown, the kill follows.
    if (graceMs > 0) await this.shutDown(instance, { force: false, timeoutMs: graceMs }).catch(() => undefined);
    if (this.runtime.isRunning(instance.id)) await this.endGuest(instance, KILL);
  }

  private async endGuest(instance: InstanceRecord, how: StopOptions): Promise<void> {
    how.signal?.throwIfAborted();
    // A host that goes down cannot wait for its cluster, and the guest must not run without it.
    const cannotShutDown = this.runtime.isHostStopping && this.runtime.frozenByFence.has(instance.id);
    if (!how.force && !cannotShutDown) return this.shutDown(instance, how);
    const ended = this.runtime.untilStopped(instance.id, STOP_TIMEOUT_MS);
    await this.runtime.driver(instance.type).kill(this.specs.known(instance));
    await ended;
  }

  private shutDown(instance: InstanceRecord, how: StopOptions): Promise<void> {
    return this.runtime.whileDrained(instance.id, () => this.shutDownNow(instance, how));
  }

  private async shutDownNow(instance: InstanceRecord, { timeoutMs, signal }: StopOptions): Promise<void> {
    const { id } = instance;
    this.problems.refuseIfHalted(instance, 'shut down');
    const limitMs = timeoutMs === 0 ? STOP_TIMEOUT_MS : timeoutMs;
    // Many commands ignore their stop signal as process 1. Unless the caller has chosen a limit, they are killed, as in Docker.
    const killsLate = timeoutMs === 0 && isApplication(instance.expandedConfig) && isFalse(instance.expandedConfig['oci.init']);
    const ended = this.runtime.untilStopped(id, killsLate ? ownStopMs(instance) : limitMs);
    const requested = this.requestShutdown(instance).catch(async (error: unknown) => {
      if (!(await this.runtime.untilStopped(id, END_REPORT_MS))) throw error;
    });
    this.queue.send(id, { kind: 'shutdown-requested' });
    try {
      // With a hung guest, the request itself may never return.
      if (await this.unlessInterrupted(instance, Promise.race([ended, requested.then(() => ended)]), signal)) return;
    } finally {
      this.queue.send(id, { kind: 'shutdown-wait-ended' });
    }
    if (killsLate) return this.endGuest(instance, KILL);
    const { status } = this.runtime.status(instance);
    const remedy = because('shutdown-timeout', '');
    throw new Fault('internal', `Failed shutting down instance, status is "${status}": context deadline exceeded`, remedy);
  }

  private async requestShutdown(instance: InstanceRecord): Promise<void> {
    const driver = this.runtime.driver(instance.type);
    const spec = this.specs.known(instance);
    if (this.runtime.isFrozen(instance.id)) {
      await driver.unfreeze(spec);
      this.runtime.setFrozen(instance.id, false);
    }
    await driver.requestShutdown(spec);
  }

  /** @throws Fault when the caller cancels, or the VM is halted, before the guest has ended */
  private async unlessInterrupted(instance: InstanceRecord, ended: Promise<boolean>, signal: AbortSignal | undefined): Promise<boolean> {
    let interrupt = (_fault: Fault): void => undefined;
    const interrupted = new Promise<Fault>((resolve) => (interrupt = resolve));
    const cancel = (): void => interrupt(new Fault('invalid', 'The wait for the shutdown was cancelled. The instance may still shut down'));
    signal?.addEventListener('abort', cancel);
    const stopListening = this.problems.onHalt(instance, 'shut down', interrupt);
    try {
      const outcome = await Promise.race([ended, interrupted]);
      if (typeof outcome === 'boolean') return outcome;
      if (this.runtime.isRunning(instance.id)) throw outcome;
      return true;
    } finally {
      stopListening();
      signal?.removeEventListener('abort', cancel);
    }
  }
}
