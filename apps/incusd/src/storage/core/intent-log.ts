import { Injectable } from '@nestjs/common';
import { conflict, Fault } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import type { IntentDetail, LocalStore, NotedIntent, VolumeIntent } from '@incus/db/local/local-store.js';
import { Log } from '../../log.js';
import { LocalStoreOf } from '../../store.port.js';

/**
 * Keeps files and database rows in agreement through failures and crashes. Every change that touches both notes its intent in the
 * member's own database, and removes the note when files and row agree again.
 *
 * 1. A failed step is undone at once, with all steps before it.
 * 2. If that fails too, or the outcome of the commit is unknown, the note stays. A failed attempt never clears an earlier note.
 * 3. The next start of the daemon completes what is noted, or takes it back: the row decides.
 */
@Injectable()
export class IntentLog {
  /** The recoveries that failed, in their order, by the JSON of their notes. */
  private readonly failed = new Map<string, (noted: NotedIntent) => Promise<void>>();

  constructor(
    @LocalStoreOf private readonly local: LocalStore,
    @Log private readonly log: Log,
  ) {}

  /**
   * @param steps Registers the undo of each step. The last step commits the row.
   * @param finish What remains after the commit, such as deleting former files. If it fails, the note stays.
   */
  async run(
    volume: VolumeIntent,
    intent: Partial<IntentDetail>,
    steps: (undo: Undo) => Promise<void>,
    finish: () => Promise<void> = () => Promise.resolve(),
  ): Promise<void> {
    this.forgetSettled();
    const earlier = this.noted().find((noted) => isSameNote(noted, volume, intent));
    // Its former content is still there, and the undo of this restore would bring that back.
    if (earlier?.kind === 'restore') throw conflict(`An earlier restore of "${volume.name}" could not be completed. See the daemon's log`);
    this.local.noteVolumeIntent(volume, intent);
    try {
      await Undo.run(steps);
    } catch (error) {
      if (isUnsettled(error)) throw error;
      if (earlier === undefined) this.local.clearVolumeIntent(volume, intent);
      else this.local.noteVolumeIntent(earlier, earlier);
      throw error;
    }
    await finish();
    this.local.clearVolumeIntent(volume, intent);
  }

  /** Replaces the value of an intent whose work is running. */
  revise(volume: VolumeIntent, intent: Partial<IntentDetail>): void {
    this.local.noteVolumeIntent(volume, intent);
  }

  noted(): readonly NotedIntent[] {
    return this.local.volumeIntents();
  }

  /** @param complete Brings files and row into agreement. It may run again, because a crash can interrupt it too. */
  async recover(
    concerns: (noted: NotedIntent) => boolean,
    complete: (noted: NotedIntent) => Promise<void>,
    order: (one: NotedIntent, other: NotedIntent) => number = () => 0,
  ): Promise<void> {
    for (const noted of this.local.volumeIntents().filter(concerns).sort(order)) {
      try {
        this.failed.delete(JSON.stringify(noted));
        await complete(noted);
        this.local.clearVolumeIntent(noted, noted);
        this.log.info({ noted }, 'completed interrupted work');
      } catch (error) {
        this.failed.set(JSON.stringify(noted), complete);
        this.log.error({ err: error, noted }, 'could not clean up after an interruption; the next start retries it');
      }
    }
  }

  /**
   * For a pool that was unavailable at the start. A restore that the next start undid would take all later writes with it.
   * @param inTurn Keeps requests off the volume, which the daemon serves by now.
   */
  async recoverAgain(pool: string, inTurn: (noted: NotedIntent, work: () => Promise<void>) => Promise<void>): Promise<void> {
    for (const [key, complete] of [...this.failed]) {
      const isDue = (noted: NotedIntent): boolean => noted.pool === pool && JSON.stringify(noted) === key && this.failed.has(key);
      const noted = this.noted().find(isDue);
      if (noted !== undefined) await inTurn(noted, () => this.recover(isDue, complete));
    }
  }

  /** New work may write the same note as a failed recovery had, and must not be taken for it. */
  private forgetSettled(): void {
    if (this.failed.size === 0) return;
    const open = new Set(this.noted().map((noted) => JSON.stringify(noted)));
    for (const key of this.failed.keys()) if (!open.has(key)) this.failed.delete(key);
  }
}

const isSameNote = (noted: NotedIntent, volume: VolumeIntent, { kind = 'presence', snapshot = '' }: Partial<IntentDetail>): boolean =>
  noted.kind === kind &&
  noted.snapshot === snapshot &&
  (['pool', 'project', 'type', 'name'] as const).every((key) => noted[key] === volume[key]);

/** Whether files and row may disagree after this error, so that the note must stay. */
export const isUnsettled = (error: unknown): boolean =>
  error instanceof Fault && (error.kind === 'unknown-outcome' || error.detail['leftBehind'] !== undefined);
