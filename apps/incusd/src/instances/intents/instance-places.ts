import { Inject, Injectable } from '@nestjs/common';
import type { Undo } from '@incus/base/undo.js';
import { IntentLog } from '../../volumes/intent-log.js';
import { KeyedTurns } from '../../volumes/keyed-turns.js';
import type { InstanceVolume } from '../../storage/instance-volumes.port.js';
import { MoveSettlement } from './move-settlement.js';
import { SnapshotRecovery } from './snapshot-recovery.js';

/**
 * Where instances come into being and go, one after the other under each name. A note tells the next start of the daemon where
 * a crash may have come between row and directory; what a failure left there is cleared away before the name is used again.
 */
@Injectable()
export class InstancePlaces {
  private readonly turns = new KeyedTurns();

  constructor(
    @Inject(IntentLog) private readonly intents: IntentLog,
    @Inject(SnapshotRecovery) private readonly recovery: SnapshotRecovery,
    @Inject(MoveSettlement) private readonly moves: MoveSettlement,
  ) {}

  /** Around the making of an instance: the directory first, the row last. */
  creation(volume: InstanceVolume, work: (undo: Undo) => Promise<void>): Promise<void> {
    return this.turns.run(volume.key, async () => {
      await this.moves.settleEarlier(volume);
      await this.recovery.settleEarlier(volume);
      await this.intents.run(volume, {}, work);
    });
  }

  /** Around the renaming of an instance: the directory first, the row last. */
  rename(volume: InstanceVolume, newName: string, work: (undo: Undo) => Promise<void>): Promise<void> {
    return this.turns.run(volume.key, async () => {
      await this.recovery.settleEarlier(volume);
      await this.intents.run(volume, { kind: 'rename', value: newName }, work);
    });
  }

  /**
   * Around the removing of an instance.
   * @param removeRow From its end on the instance does not exist. @param removeFiles What fails then is done later.
   */
  removal(volume: InstanceVolume, removeRow: () => Promise<void>, removeFiles: () => Promise<void>): Promise<void> {
    return this.turns.run(volume.key, () => this.intents.run(volume, {}, removeRow, removeFiles));
  }
}
