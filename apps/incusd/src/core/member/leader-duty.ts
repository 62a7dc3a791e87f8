import { messageOf } from '@incus/base/fault.js';
import type { Store } from '@incus/db/store/store.js';
import type { Log } from '../log.js';
import { Loop } from '../loop.js';
import { everyRound } from './rounds.js';

/** Changes that come together are dealt with together. */
const GATHERED_MS = 200;
const ROUND_MS = 10_000;

export interface LeaderDutyOptions {
  readonly store: Store;
  readonly log: Log;
  /** Follows "could not" in the log. */
  readonly what: string;
  readonly work: () => Promise<void>;
  /** Asked in every round: whether there is something to do that no change has announced. */
  readonly isDue: () => boolean;
}

/** Keeps a server outside informed: work that only the leader does, never twice at once, and again after a failure. */
export class LeaderDuty {
  private readonly runs = new Loop(
    () => this.run(),
    (error) => this.report(error),
  );
  private isFailing = false;
  private endRounds: (() => void) | undefined;

  constructor(private readonly options: LeaderDutyOptions) {}

  /** Begins, or goes on. */
  resume(): void {
    const { store, isDue } = this.options;
    this.endRounds ??= everyRound(store, ROUND_MS, () => void (isDue() && this.runs.after(GATHERED_MS)));
    this.runs.after(GATHERED_MS);
  }

  pause(): void {
    this.endRounds?.();
    this.endRounds = undefined;
    this.isFailing = false;
  }

  /** Waits for what is being done. */
  async stop(): Promise<void> {
    this.pause();
    await this.runs.stop();
  }

  private async run(): Promise<void> {
    const { store, log, what, work } = this.options;
    if (this.endRounds === undefined || store.log.status().role !== 'leader') return;
    await work();
    if (this.isFailing) log.info(`could ${what} again`);
    this.isFailing = false;
  }

  private report(error: unknown): void {
    const { log, what } = this.options;
    if (!this.isFailing && !this.runs.isStopped) log.warn({ reason: messageOf(error) }, `could not ${what}; retrying`);
    this.isFailing = true;
  }
}
