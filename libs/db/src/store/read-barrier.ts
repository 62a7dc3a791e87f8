import { Fault } from '@incus/base/fault.js';
import type { ReplicatedLog } from '@incus/cluster/ports/replicated-log.js';
import { pause } from './pause.js';
import { canAgree } from './proposals.js';

interface BarrierStore {
  readonly electionMs: number;
  log(): ReplicatedLog;
  acceptsWhileFull(): boolean;
  /** Says why the cluster cannot be asked. */
  unavailable(): Fault;
}

/** Makes reads linearizable: waits until this replica has everything that was acknowledged before the call. */
export class ReadBarrier {
  private confirmedAtMs = performance.now();
  /** How many reads wait for this replica to catch up. */
  private waitingReads = 0;

  constructor(private readonly store: BarrierStore) {}

  /** The time since the replica was last known to be current. */
  get ageMs(): number {
    return performance.now() - this.confirmedAtMs;
  }

  get hasWaitingReads(): boolean {
    return this.waitingReads > 0;
  }

  /** As {@link pass}: an election does not make the truth unknowable. */
  async canBeAsked(): Promise<boolean> {
    try {
      // A caller that accepts an old answer does not wait for space.
      await this.confirmWhile(() => canAgree(this.store.log().status()), this.store.electionMs);
      return true;
    } catch (error) {
      if (error instanceof Fault && error.kind === 'unavailable') return false;
      throw error;
    }
  }

  within(timeoutMs: number): Promise<void> {
    return this.counted(this.confirmWhile(() => true, timeoutMs));
  }

  /** An election is waited for; a majority that is not there may be gone for good. @throws Fault `unavailable` */
  pass(): Promise<void> {
    return this.counted(this.confirmWhile(() => canAgree(this.store.log().status(), this.store.acceptsWhileFull()), this.store.electionMs));
  }

  private async confirmWhile(isWorthWaiting: () => boolean, timeoutMs: number): Promise<void> {
    const deadlineMs = performance.now() + timeoutMs;
    while (!(await this.confirm())) {
      if (!isWorthWaiting() || performance.now() > deadlineMs) throw this.store.unavailable();
      await pause(50);
    }
  }

  /** Asks the log whether this member has everything that was acknowledged before the call. */
  private async confirm(): Promise<boolean> {
    const askedAtMs = performance.now();
    const isCurrent = await this.store.log().readBarrier();
    if (isCurrent) this.confirmedAtMs = Math.max(askedAtMs, this.confirmedAtMs);
    return isCurrent;
  }

  private counted(read: Promise<void>): Promise<void> {
    if (!this.store.acceptsWhileFull()) return read;
    this.waitingReads++;
    return read.finally(() => this.waitingReads--);
  }
}
