import { constants } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { LogIndex } from '../../ports/replicated-log.js';

/** A disk is stalled when one small write takes this long. */
const STALLED_MS = 5_000;
/** The stall ends with a write that is faster than this, so a dying disk does not come and go. */
const RECOVERED_MS = 2_000;
/** It also ends after so many writes in a row that are only slow: such a member works, and must not be fenced. */
const SLOW_ANSWERS = 2;
const IDLE_PAUSE_MS = 10_000;
/** Between probes while entries wait or the disk is stalled. */
const PAUSE_MS = 500;
/** A longer time between two checks is a pause of this process, which says nothing about the disk. */
const STEP_MS_MAX = 1_000;

export type DiskProbe = () => Promise<void>;

/** A synced write, because a cache answers everything else for a device that hangs. */
export const probeOfFolder =
  (folder: string): DiskProbe =>
  () =>
    writeFile(join(folder, 'probe'), '\n', { flag: constants.O_WRONLY | constants.O_CREAT | constants.O_DSYNC, mode: 0o600 });

/** Detects that the disk of the log has stopped answering (decision 91). It has no timer: call {@link check} about twice a second. */
export class StallWatch {
  isStalled = false;
  private probing: Promise<void> | undefined;
  /** Since the running probe began, or since the last one ended. */
  private elapsedMs = 0;
  private answers = 0;
  private checkedAtMs = performance.now();
  private before = { applied: 0, last: 0 };

  constructor(
    private readonly write: DiskProbe,
    private readonly onChange: () => void,
  ) {}

  /** @param last The newest entry that this member knows of. */
  check(applied: LogIndex, last: LogIndex): void {
    const nowMs = performance.now();
    if (nowMs - this.checkedAtMs < PAUSE_MS) return;
    this.elapsedMs += Math.min(nowMs - this.checkedAtMs, STEP_MS_MAX);
    this.checkedAtMs = nowMs;
    const isStuck = applied === this.before.applied && applied < this.before.last;
    this.before = { applied, last };
    if (this.probing === undefined) {
      if (isStuck || this.isStalled || this.elapsedMs >= IDLE_PAUSE_MS) void this.probe();
    } else if (this.elapsedMs >= STALLED_MS) this.setStalled(true);
  }

  /** Resolves when the disk has answered. Only one probe runs, because each takes a thread of Node's pool. */
  probe(): Promise<void> {
    this.probing ??= this.run();
    return this.probing;
  }

  /** Resolves when no probe runs. */
  async idle(): Promise<void> {
    await this.probing;
  }

  private async run(): Promise<void> {
    this.elapsedMs = 0;
    // An error is an answer too. The log's own writes report a full or broken disk.
    await Promise.allSettled([this.write()]);
    const tookMs = this.elapsedMs;
    this.elapsedMs = 0;
    this.probing = undefined;
    this.answers = tookMs < STALLED_MS ? this.answers + 1 : 0;
    if (tookMs < RECOVERED_MS || this.answers >= SLOW_ANSWERS) this.setStalled(false);
  }

  private setStalled(isStalled: boolean): void {
    if (isStalled === this.isStalled) return;
    this.isStalled = isStalled;
    this.onChange();
  }
}
