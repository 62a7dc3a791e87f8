import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import { Log } from '../../log.js';
import { IntentLog } from '../core/intent-log.js';
import { Retries } from '../core/retries.js';
import { notedVolume, type OwnVolume } from './volume-notes.js';
import { VolumeTurns } from './volume-turns.js';

const keyOf = ({ pool, project, name }: OwnVolume): string => `${pool}/${project}/${name}`;

/**
 * Removes the data of custom volumes whose rows are gone, after a failed attempt: a device stays busy while any process has a file open.
 * In a shared pool the data blocks the name on all members, and only this one has the note.
 */
@Injectable()
export class UnfinishedRemovals {
  private readonly retries: Retries<string>;

  constructor(
    @Inject(IntentLog) private readonly intents: IntentLog,
    @Inject(VolumeTurns) private readonly turns: VolumeTurns,
    @Log log: Log,
  ) {
    this.retries = new Retries((volume) => log.warn({ volume }, 'could not remove the data of a deleted volume; retrying'));
  }

  /** Call after `VolumeRecovery` has tried once. */
  start(): void {
    for (const volume of this.noted()) this.retry(volume);
  }

  stop(): Promise<void> {
    return this.retries.stop();
  }

  retry(volume: OwnVolume): void {
    // Each turn begins with the recovery of its volume, which logs the cause of a failure.
    void this.retries.run(keyOf(volume), () =>
      this.turns.run(volume, async () => {
        if (this.noted().map(keyOf).includes(keyOf(volume))) throw conflict('The data of the volume remains');
      }),
    );
  }

  private noted(): OwnVolume[] {
    return this.intents
      .noted()
      .filter(({ type, kind, snapshot }) => type === 'custom' && kind === 'presence' && snapshot === '')
      .map(notedVolume);
  }
}
