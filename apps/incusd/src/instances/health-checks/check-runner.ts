import type { HealthCheck } from '@incus/api/instances/health-check.js';
import { clock } from '../../core/clock.js';
import type { WorkScheduler } from '../../core/operations/work-scheduler.js';
import { type ProbedGuest, probeFailure, type ProbeResult, runProbes } from './probes.js';

/** With its 32 slots, one project can run 64 checks a second. */
const SLOT_HELD_MS = 500;

/** How long a killed probe gets to end. */
const END_WAIT_MS = 1_000;

/** Bounds what health checks cost the daemon: their rate, their time, and one unfinished probe for each run of an instance. */
export class CheckRunner {
  private readonly unfinished = new WeakSet<ProbedGuest['handle']>();

  constructor(private readonly scheduler: WorkScheduler) {}

  /** Resolves when the project may run one more check, with the function that ends it. @throws the reason of the signal */
  admit(project: string, signal: AbortSignal): Promise<() => void> {
    return new Promise((resolve, reject) => {
      const hold = (): Promise<unknown> => Promise.all([new Promise<void>((end) => resolve(end)), clock.sleep(SLOT_HELD_MS)]);
      this.scheduler.run('healthCheck', { owner: project, signal }, hold).catch(reject);
    });
  }

  /** Resolves shortly after the check's timeout at the latest, whatever the guest does. */
  async run(guest: ProbedGuest, { probes, timeoutMs }: HealthCheck, signal: AbortSignal): Promise<ProbeResult> {
    if (this.unfinished.has(guest.handle)) return probeFailure('the previous check has not ended, although it was killed');
    this.unfinished.add(guest.handle);
    const killed = new AbortController();
    const kill = (): void => killed.abort();
    const timer = clock.after(timeoutMs, kill);
    signal.addEventListener('abort', kill);
    const givenUp = new Promise<undefined>((resolve) => {
      killed.signal.addEventListener('abort', () => clock.after(END_WAIT_MS, () => resolve(undefined)));
    });
    const probed = runProbes(guest, probes, killed.signal).finally(() => this.unfinished.delete(guest.handle));
    const result = await Promise.race([probed, givenUp]);
    clearTimeout(timer);
    signal.removeEventListener('abort', kill);
    if (result !== undefined && !killed.signal.aborted) return result;
    return { passed: false, message: `timed out after ${timeoutMs / 1000} s`, output: result?.output ?? '' };
  }
}
