import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import type { Undo } from '@incus/base/undo.js';
import type { IntentDetail, NotedIntent, VolumeIntent } from '@incus/db/local/local-store.js';
import {
  isVolumeContentType,
  type StorageVolumeRecord,
  type VolumeKey,
} from '@incus/db/repositories/storage/storage-volumes.repository.js';
import { IntentLog } from '../core/intent-log.js';
import type { UsablePool } from '../core/usable-pool.js';
import { refOf } from '../core/volume-names.js';

export type OwnVolume = VolumeKey & Pick<StorageVolumeRecord, 'contentType'>;

/** What a note about a renamed volume tells. */
export interface NotedRename {
  readonly from: OwnVolume;
  readonly to: OwnVolume;
}

/** The intents of changes to custom volumes, for `IntentLog`. `VolumeRecovery` completes them. */
@Injectable()
export class VolumeNotes {
  constructor(@Inject(IntentLog) private readonly intents: IntentLog) {}

  /**
   * Wraps the creation of a volume. The row is inserted last. While it is unknown whether that was committed, the files stay: after a
   * move they are the only ones that recovery keeps.
   */
  creation(volume: OwnVolume, work: (undo: Undo) => Promise<void>): Promise<void> {
    return this.intents.run(intentOf(volume), { value: volume.contentType }, (undo) =>
      work(undo).catch((error: unknown) => {
        if (error instanceof Fault && error.kind === 'unknown-outcome') undo.commit();
        throw error;
      }),
    );
  }

  /** Wraps the removal of a volume. The row is deleted first; after a later failure the intent stays for the next start. */
  removal(volume: OwnVolume, work: () => Promise<void>): Promise<void> {
    return this.intents.run(intentOf(volume), { value: volume.contentType }, nothing, work);
  }

  /** Wraps a change of a volume's name, project or pool. */
  rename({ from, to }: NotedRename, work: (undo: Undo) => Promise<void>): Promise<void> {
    const { pool, project, name } = to;
    const value = JSON.stringify({ pool, project, name, contentType: from.contentType });
    return this.intents.run(intentOf(from), { kind: 'rename', value }, work);
  }

  /** Wraps a restore or refresh, and then removes the former content. If that fails, the volume's next turn tries again. */
  restore({ driver, spec }: UsablePool, volume: OwnVolume, work: (undo: Undo) => Promise<void>): Promise<void> {
    return this.intents.run(intentOf(volume), { kind: 'restore' }, work, () => driver.volumes.finishRestore(spec, refOf(volume)));
  }

  /** Wraps a change that a dependent volume makes with its instance. After any failure the intent stays, and the rows decide. */
  withInstance(volume: OwnVolume, intent: Partial<IntentDetail>, work: () => Promise<void>): Promise<void> {
    return this.intents.run(intentOf(volume), intent, nothing, work);
  }

  /** From now on the restore of a dependent volume counts, whatever generation ID its instance gets later. */
  commitRestore(volume: OwnVolume): void {
    this.intents.revise(intentOf(volume), { kind: 'restore' });
  }

  /** Wraps the creation of a snapshot: see `VolumeRecovery`. */
  snapshot(volume: OwnVolume, snapshot: string, work: (undo: Undo) => Promise<void>): Promise<void> {
    return this.intents.run(intentOf(volume), { snapshot }, work);
  }
}

/** A removal has nothing to undo: from the first moment it is for the next start to complete. */
const nothing = (): Promise<void> => Promise.resolve();

const intentOf = ({ pool, project, name, type }: OwnVolume): VolumeIntent => ({ pool, project, name, type });

/** The restore of a dependent volume counts if its instance has this generation ID. */
export interface NotedRestore {
  readonly instanceId: number;
  readonly generation: string;
}

/** The volume of a note about its presence. */
export const notedVolume = ({ pool, project, name, value }: NotedIntent): OwnVolume => ({
  pool,
  project,
  name,
  type: 'custom',
  contentType: isVolumeContentType(value) ? value : 'filesystem',
});

export function notedRename(noted: NotedIntent): NotedRename {
  const { pool, project, name, contentType } = JSON.parse(noted.value) as Omit<OwnVolume, 'type'>;
  const from: OwnVolume = { pool: noted.pool, project: noted.project, name: noted.name, type: 'custom', contentType };
  return { from, to: { ...from, pool, project, name } };
}
