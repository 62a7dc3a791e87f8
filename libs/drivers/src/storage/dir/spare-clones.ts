import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import type { Clock } from '@incus/base/clock.js';
import type { ImageSpares, UseImage } from '../trees/back-end.js';
import type { Copier } from '../trees/tree-copy.js';
import type { Trash } from '../trees/tree-removal.js';
import { rename, statfs } from '../../host/lanes/files.js';

export interface SpareOptions {
  /** Images of one pool with a spare, at most; the one launched longest ago loses its spare first. 0: no spares. */
  readonly countMax: number;
  /** Pause after the last launch before a spare is made, in milliseconds: making one must not slow down a burst. */
  readonly quietMs: number;
  /** Reads the idle time of all CPUs. With it, the pause goes on while they are busy, as with the start of the new instance. */
  readonly idleMs?: () => number;
}

/** A spare that is being copied. */
interface Making {
  readonly fingerprint: string;
  readonly path: string;
  readonly abort: AbortController;
  /** True when it is complete and belongs to the request that claimed it. */
  readonly outcome: Promise<boolean>;
  isClaimed: boolean;
}

/** Below this share of free space no spare is made. */
const FREE_SHARE_MIN = 0.15;
/** The CPUs are busy if together they were idle for less than this share of a pause. */
const IDLE_SHARE_MIN = 0.25;
/** A host that is always busy gets its spares too. */
const PAUSES_MAX = 10;
const BUSY_PAUSE_MS = 1_000;

/**
 * Ready-made clones of the images launched last, so that a launch is one rename.
 *
 * 1. A spare is in {@link ready} only after the copier finished; a half-made one is never handed out.
 * 2. It is handed out once: taking it and forgetting it are one step. A caller that comes while it is being made may claim it
 *    and wait, which is sooner than starting another copy beside it.
 * 3. Images never change, so a spare is never stale; when its image goes, it goes.
 * 4. Spares live in the staging directory, which is emptied when the pool is mounted: none survives a crash, and a power
 *    cut cannot leave one with unwritten data.
 */
export class SpareClones implements ImageSpares {
  /** Fingerprint → path of the spare; oldest use first. */
  private readonly ready = new Map<string, string>();
  /** Images that shall have a spare; oldest use first, at most `countMax`. */
  private readonly wanted = new Map<string, UseImage>();
  private readonly stopped = new AbortController();
  private quiet = new AbortController();
  private making: Making | undefined;
  private work: Promise<void> = Promise.resolve();

  constructor(
    private readonly staging: string,
    private readonly copier: Copier,
    private readonly trash: Trash,
    private readonly clock: Clock,
    private readonly options: SpareOptions,
    private readonly onProblem: (what: string, error: unknown) => void,
  ) {}

  /** Moves a spare of the image to `target`, if need be as soon as it is finished. Returns false without a spare. */
  async take(fingerprint: string, target: string, signal?: AbortSignal): Promise<boolean> {
    this.quiet.abort();
    const path = this.ready.get(fingerprint) ?? (await this.claim(fingerprint, signal));
    if (path === undefined) return false;
    this.ready.delete(fingerprint);
    await rename(path, target);
    return true;
  }

  /** Schedules a spare for an image that was just launched. */
  prepare(fingerprint: string, use: UseImage): void {
    if (this.options.countMax < 1 || this.stopped.signal.aborted) return;
    this.wanted.delete(fingerprint);
    this.wanted.set(fingerprint, use);
    for (const oldest of this.wanted.keys()) {
      if (this.wanted.size <= this.options.countMax) break;
      this.wanted.delete(oldest);
    }
    this.quiet.abort();
    this.quiet = new AbortController();
    const signal = AbortSignal.any([this.quiet.signal, this.stopped.signal]);
    this.work = this.work
      .then(() => this.untilQuiet(signal))
      .then(() => this.makeAll(signal))
      .catch((error: unknown) => {
        if (!signal.aborted) this.onProblem('Failed to prepare a clone of an image', error);
      });
  }

  /** Forgets the image's spare, also one that is being made. */
  async drop(fingerprint: string): Promise<void> {
    this.wanted.delete(fingerprint);
    if (this.making?.fingerprint === fingerprint) this.making.abort.abort();
    const path = this.ready.get(fingerprint);
    this.ready.delete(fingerprint);
    if (path !== undefined) await this.trash.discard(path);
  }

  /** Ends what is being made and throws all spares away. */
  async stop(): Promise<void> {
    this.stopped.abort();
    await this.work;
    for (const fingerprint of [...this.ready.keys()]) await this.drop(fingerprint);
  }

  /** Resolves when nothing is being made or waited for. */
  settled(): Promise<void> {
    return this.work;
  }

  private async untilQuiet(signal: AbortSignal): Promise<void> {
    const { quietMs, idleMs } = this.options;
    if (idleMs === undefined) return this.clock.sleep(quietMs, signal);
    for (let pauses = 0; pauses < PAUSES_MAX; pauses++) {
      const pauseMs = pauses === 0 ? quietMs : BUSY_PAUSE_MS;
      const before = idleMs();
      await this.clock.sleep(pauseMs, signal);
      if (idleMs() - before >= pauseMs * IDLE_SHARE_MIN) return;
    }
  }

  private async makeAll(signal: AbortSignal): Promise<void> {
    // Newest first: if the quiet ends early, the image most likely to be launched again has its spare.
    for (const [fingerprint, use] of [...this.wanted].reverse()) {
      if (signal.aborted) return;
      if (this.wanted.has(fingerprint) && !this.ready.has(fingerprint)) await this.make(fingerprint, use);
    }
    for (const fingerprint of [...this.ready.keys()]) {
      if (!this.wanted.has(fingerprint)) await this.drop(fingerprint);
    }
  }

  /** Waits for the spare that is being made, if it is for this image and nobody else waits for it. */
  private async claim(fingerprint: string, signal: AbortSignal | undefined): Promise<string | undefined> {
    const making = this.making;
    if (making === undefined || making.fingerprint !== fingerprint || making.isClaimed) return undefined;
    making.isClaimed = true;
    let giveUp: () => void = () => undefined;
    const givenUp = new Promise<boolean>((resolve) => {
      giveUp = (): void => {
        // It becomes a spare like any other.
        making.isClaimed = false;
        resolve(false);
      };
    });
    signal?.addEventListener('abort', giveUp, { once: true });
    const isOurs = await Promise.race([making.outcome, givenUp]);
    signal?.removeEventListener('abort', giveUp);
    return isOurs ? making.path : undefined;
  }

  private async make(fingerprint: string, use: UseImage): Promise<void> {
    const space = await statfs(this.staging);
    if (space.bavail < space.blocks * FREE_SHARE_MIN) return;
    let settle: (isClaimers: boolean) => void = () => undefined;
    const making: Making = {
      fingerprint,
      path: join(this.staging, `spare-${randomBytes(8).toString('hex')}`),
      abort: new AbortController(),
      outcome: new Promise((resolve) => {
        settle = resolve;
      }),
      isClaimed: false,
    };
    this.making = making;
    const signal = AbortSignal.any([making.abort.signal, this.stopped.signal]);
    let isComplete = false;
    try {
      await this.trash.makeApart(making.path);
      isComplete = await use((image) => this.copier.copy(image, making.path, { background: true, signal }));
    } catch (error) {
      if (!signal.aborted) throw error;
    } finally {
      this.making = undefined;
      const isUsable = isComplete && !signal.aborted;
      settle(isUsable && making.isClaimed);
      if (!isUsable) await this.trash.discard(making.path);
      else if (!making.isClaimed) await this.keep(fingerprint, making.path);
    }
  }

  private async keep(fingerprint: string, path: string): Promise<void> {
    if (this.wanted.has(fingerprint)) this.ready.set(fingerprint, path);
    else await this.trash.discard(path);
  }
}
