import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import type { NotedIntent } from '@incus/db/local/local-store.js';
import { Settings } from '../../config/settings.js';
import { IntentLog } from '../../storage/core/intent-log.js';
import { MoveSettlement } from '../intents/move-settlement.js';
import { isOfInstance, SnapshotRecovery } from '../intents/snapshot-recovery.js';
import { isTrialNote } from '../intents/trial-note.js';
import { InterruptedTrials } from './interrupted-trials.js';

const isMove = (noted: NotedIntent): boolean => noted.kind === 'departure' || noted.kind === 'arrival';
const wasFrozen = (noted: NotedIntent): boolean => noted.kind === 'freeze';

/** Finishes or undoes the changes of instances that a crash interrupted. `InstanceRecovery` decides the order. */
@Injectable()
export class InterruptedChanges {
  constructor(
    @Inject(IntentLog) private readonly intents: IntentLog,
    @Inject(SnapshotRecovery) private readonly snapshots: SnapshotRecovery,
    @Inject(MoveSettlement) private readonly moves: MoveSettlement,
    @Inject(InterruptedTrials) private readonly trials: InterruptedTrials,
    @Settings private readonly settings: Settings,
  ) {}

  async settleVolumes(): Promise<void> {
    // A symlink is created as NAME.new and then renamed, so a crash can leave it behind. Instance names have no dots.
    for (const name of await readdir(this.settings.paths.containers)) {
      if (name.endsWith('.new')) await rm(join(this.settings.paths.containers, name), { force: true });
    }
    await this.intents.recover(
      (noted) => isOfInstance(noted) && !wasFrozen(noted) && !isMove(noted),
      async (noted) => {
        if (isTrialNote(noted)) await this.trials.end(noted);
        await this.snapshots.settle(noted);
      },
    );
  }

  /** Resumes the guests that were frozen for a copy. The running guests must have been found before. */
  async thawGuests(): Promise<void> {
    await this.intents.recover(wasFrozen, (noted) => this.snapshots.thaw(noted));
  }

  /** Continues in the background until {@link stop}. */
  settleMoves(): void {
    this.moves.start();
  }

  stop(): void {
    this.moves.stop();
  }
}
