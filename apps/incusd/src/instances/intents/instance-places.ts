import { Inject, Injectable } from '@nestjs/common';
import type { Undo } from '@incus/base/undo.js';
import { KeyedTurns } from '@incus/base/keyed-turns.js';
import { IntentLog } from '../../storage/core/intent-log.js';
import type { InstanceVolume } from '../../storage/instance-volumes/instance-volumes.port.js';
import { MoveSettlement } from './move-settlement.js';
import { SnapshotRecovery } from './snapshot-recovery.js';

/**
 * Serializes the creation, renaming and deletion of instances by name. An intent note tells the next daemon where a crash may have
 * come between the row and the directory. Leftovers of a failure are removed before the name is used again.
 */
@Injectable()
export class InstancePlaces {
  private readonly turns = new KeyedTurns();

  constructor(
    @Inject(IntentLog) private readonly intents: IntentLog,
    @Inject(SnapshotRecovery) private readonly recovery: SnapshotRecovery,
    @Inject(MoveSettlement) private readonly moves: MoveSettlement,
  ) {}

  /** Wraps the creation of an instance: the directory first, the row last. */
  creation(volume: InstanceVolume, work: (undo: Undo) => Promise<void>): Promise<void> {
    return this.turns.run(volume.key, async () => {
      await this.moves.settleEarlier(volume);
      await this.recovery.settleEarlier(volume);
      await this.intents.run(volume, {}, work);
    });
  }

  /** Wraps the renaming of an instance: the directory first, the row last. */
  rename(volume: InstanceVolume, newName: string, work: (undo: Undo) => Promise<void>): Promise<void> {
    return this.turns.run(volume.key, async () => {
      await this.recovery.settleEarlier(volume);
      await this.intents.run(volume, { kind: 'rename', value: newName }, work);
    });
  }

  /**
   * Wraps the deletion of an instance.
   * @param removeRow After it, the instance no longer exists. @param removeFiles Retried later if it fails.
   */
  removal(volume: InstanceVolume, removeRow: () => Promise<void>, removeFiles: () => Promise<void>): Promise<void> {
    return this.turns.run(volume.key, () => this.intents.run(volume, {}, removeRow, removeFiles));
  }
}
