import { Inject, Injectable } from '@nestjs/common';
import { Fault, messageOf } from '@incus/base/fault.js';
import { clock } from '../../core/clock.js';
import { Log } from '../../core/log.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { WarningsService } from '../../core/warnings/warnings.service.js';
import { WITHOUT_QUORUM_MS } from './lease-times.js';

const RETRY_MS = 3_000;

/** Runs at most one change of each floating address at a time, and keeps a warning while one fails. */
@Injectable()
export class AddressTasks {
  /** Called when a task has ended. */
  onEnded: () => void = () => undefined;
  private readonly running = new Map<string, Promise<void>>();
  private readonly failures = new Map<string, string>();
  private readonly stopped = new AbortController();

  constructor(
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @Log private readonly log: Log,
  ) {}

  get isIdle(): boolean {
    return this.running.size === 0;
  }

  has(address: string): boolean {
    return this.running.has(address);
  }

  /** @param task Undefined if the address needs nothing, which ends its warning. */
  run(address: string, task: ((signal: AbortSignal) => Promise<void>) | undefined): void {
    if (task === undefined) return this.note(address, undefined);
    if (this.stopped.signal.aborted) return;
    const ended = this.attempt(address, task).then(() => {
      this.running.delete(address);
      this.onEnded();
    });
    this.running.set(address, ended);
  }

  /** The addresses with a warning. */
  get failed(): string[] {
    return [...this.failures.keys()];
  }

  async stop(): Promise<void> {
    this.stopped.abort();
    await Promise.all(this.running.values());
  }

  private async attempt(address: string, task: (signal: AbortSignal) => Promise<void>): Promise<void> {
    const { signal } = this.stopped;
    try {
      await task(signal);
    } catch (error) {
      const lacksQuorum = error instanceof Fault && error.kind === 'unavailable';
      if (!lacksQuorum && !signal.aborted) this.note(address, messageOf(error));
      await clock.sleep(lacksQuorum ? WITHOUT_QUORUM_MS : RETRY_MS, signal).catch(() => undefined);
    }
  }

  /** @param failure Undefined ends the warning. */
  note(address: string, failure: string | undefined): void {
    if (this.failures.get(address) === failure) return;
    if (failure === undefined) this.failures.delete(address);
    else {
      this.failures.set(address, failure);
      this.log.warn({ address, reason: failure }, 'could not hold a floating address; retrying');
    }
    if (this.failures.size === 0) this.warnings.resolve({ kind: 'floatingAddressNotHeld', nodeId: this.thisMember.id });
    else this.warnings.report({ kind: 'floatingAddressNotHeld', message: [...this.failures.values()].join('; ') });
  }
}
