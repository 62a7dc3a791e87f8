import { Inject, Injectable } from '@nestjs/common';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { clock } from '../../core/clock.js';
import { Log } from '../../core/log.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { type Activity, InstanceRuntime } from '../core/instance-runtime.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { ownInstance } from './own-instance.js';
import { PowerMachine, type WaitingRequest } from './power-machine.js';
import type { RequestEvent } from './power-state.js';
import type { StopRecord } from './stop-records.js';

interface KillingOptions {
  readonly activity: Activity;
  /** How long the request waits behind a clean shutdown or a hung guest before it kills the guest. Undefined: it never kills. */
  readonly graceMs: number | undefined;
  readonly record: StopRecord;
}

/** Work that never kills needs no record. */
export type QueueOptions = KillingOptions | { readonly activity: Activity; readonly graceMs?: undefined; readonly record?: undefined };

/** Queues power requests for an instance's lock, and kills the guest for those that are overdue. */
@Injectable()
export class PowerQueue {
  private readonly stopListeners = new Set<(id: number) => void>();

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PowerMachine) private readonly machine: PowerMachine,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {}

  /** @param work Runs while holding the instance's lock. It gets the activity that this request cut short, if any. */
  async run(
    instance: InstanceRecord,
    { activity, graceMs, record }: QueueOptions,
    work: (interrupted: Activity | undefined) => Promise<void>,
  ): Promise<void> {
    const { id } = instance;
    if (record === undefined)
      return this.runtime.exclusive(id, activity, () => this.machine.untilCleanedUp(id).then(() => work(undefined)));
    const request: WaitingRequest = { instance, record };
    const timer = graceMs === undefined ? undefined : clock.after(graceMs, () => this.send(id, { kind: 'grace-expired', request }));
    const endWait = (): void => {
      clearTimeout(timer);
      this.send(id, { kind: 'wait-ended', request });
    };
    try {
      await this.runtime.exclusive(id, activity, async () => {
        endWait();
        await request.kill?.done;
        await this.machine.untilCleanedUp(id);
        return work(request.kill?.interrupted);
      });
    } finally {
      // The lock may have been refused.
      endWait();
    }
  }

  /** The instance as it is now. @throws Fault if it was deleted or moved during the wait */
  current({ id }: Pick<InstanceRecord, 'id'>): Promise<InstanceRecord> {
    return ownInstance(this.store, this.thisMember, id);
  }

  /** As {@link current}. If the guest ends during the read, this waits until its restart policy has decided. */
  async settled(given: Pick<InstanceRecord, 'id'>): Promise<InstanceRecord> {
    const wasRunning = this.runtime.isRunning(given.id);
    const instance = await this.current(given);
    if (!wasRunning || this.runtime.isRunning(given.id)) return instance;
    await this.machine.untilCleanedUp(given.id);
    return this.current(given);
  }

  /** A driver reports that a running instance hangs, or responds again. */
  onFailing(id: number, isFailing: boolean): void {
    this.runtime.setFailing(id, isFailing);
    if (isFailing) this.send(id, { kind: 'guest-failing' });
  }

  /** Calls `listener` before the daemon ends a guest, but not for a guest that ends by itself. @returns How to remove it. */
  onStop(listener: (id: number) => void): () => void {
    this.stopListeners.add(listener);
    return () => void this.stopListeners.delete(listener);
  }

  /** Sends an event to the state machine, and begins the kills that it asks for. */
  send(id: number, event: RequestEvent<WaitingRequest>): void {
    if (event.kind === 'stop-began') this.announceStop(id);
    for (const { request, interrupted } of this.machine.send(id, event)) request.kill = { interrupted, done: this.kill(request) };
  }

  private announceStop(id: number): void {
    for (const listener of this.stopListeners) listener(id);
  }

  private async kill(request: WaitingRequest): Promise<void> {
    const { instance } = request;
    this.announceStop(instance.id);
    try {
      // The instance may have been renamed since the request was queued.
      const current = this.store.readNow((view) => findInstanceById(view, instance.id)) ?? instance;
      await this.runtime.driver(current.type).kill(this.specs.known(current));
    } catch (error) {
      this.log.warn({ err: error, instance: instance.id }, 'could not kill an instance');
    } finally {
      this.send(instance.id, { kind: 'kill-finished', request });
    }
  }
}
