import { Inject, Injectable } from '@nestjs/common';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { type Activity, InstanceRuntime } from '../core/instance-runtime.js';
import {
  type Cleanup,
  type GuestEnded,
  IDLE,
  isIdle,
  type Kill,
  type PowerEvent,
  type PowerState,
  type RequestEvent,
  type Transition,
  transition,
} from './power-state.js';
import type { StopRecord } from './stop-records.js';

/** A request that waits for the instance's lock. */
export interface WaitingRequest {
  readonly instance: InstanceRecord;
  /** How the stop is recorded if this request kills a hung guest. */
  readonly record: StopRecord;
  /** Its latest kill. `done` never rejects. */
  kill?: { readonly interrupted: Activity | undefined; readonly done: Promise<void> };
}

/** Holds the power state of every instance. The sender of an event carries out the effects. */
@Injectable()
export class PowerMachine {
  /** Idle instances have no entry. */
  private readonly states = new Map<number, PowerState<WaitingRequest>>();
  private readonly cleanedUp = new Map<number, (() => void)[]>();

  constructor(@Inject(InstanceRuntime) private readonly runtime: InstanceRuntime) {}

  send(id: number, event: GuestEnded): readonly Cleanup<WaitingRequest>[];
  send(id: number, event: RequestEvent<WaitingRequest>): readonly Kill<WaitingRequest>[];
  send(id: number, event: PowerEvent<WaitingRequest>): Transition<WaitingRequest>['effects'] {
    const facts = { activity: this.runtime.activity(id), isFailing: this.runtime.isFailing(id) };
    const { state, effects } = transition(this.states.get(id) ?? IDLE, event, facts);
    if (isIdle(state)) this.states.delete(id);
    else this.states.set(id, state);
    if (state.cleanups === 0) {
      for (const wake of this.cleanedUp.get(id) ?? []) wake();
      this.cleanedUp.delete(id);
    }
    return effects;
  }

  /** Resolves when no background cleanup of the instance is in progress. */
  untilCleanedUp(id: number): Promise<void> {
    if ((this.states.get(id) ?? IDLE).cleanups === 0) return Promise.resolve();
    return new Promise((resolve) => this.cleanedUp.set(id, [...(this.cleanedUp.get(id) ?? []), resolve]));
  }
}
