import { Inject, Injectable } from '@nestjs/common';
import type { LocalStore, NotedIntent } from '@incus/db/local/local-store.js';
import { findInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type ExportPlace, instancePlace } from '../../storage/core/export-place.js';
import { ExportFiles } from '../../storage/exports/export-files.js';
import { LocalStoreOf, StoreOf } from '../../store.port.js';
import { instanceKey } from '../../access/qualified-names.js';
import { isOfInstance } from '../intents/snapshot-recovery.js';

/** After a crash during the rename or deletion of an instance, moves or removes its backups to match its row. */
@Injectable()
export class ExportSettlement {
  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
    @Inject(ExportFiles) private readonly files: ExportFiles,
  ) {}

  /** Must run before instance recovery, which clears the intent notes. */
  async settle(): Promise<void> {
    for (const intent of this.local.volumeIntents()) if (isOfInstance(intent) && intent.snapshot === '') await this.follow(intent);
  }

  private async follow(intent: NotedIntent): Promise<void> {
    const exists = (name: string): boolean => this.store.readNow((view) => findInstance(view, intent.project, name)) !== undefined;
    const place = (name: string): ExportPlace => instancePlace(instanceKey(intent.project, name));
    if (intent.kind === 'presence' && !exists(intent.name)) await this.files.removeAll(place(intent.name));
    if (intent.kind !== 'rename') return;
    const [from, to] = exists(intent.value) ? [intent.name, intent.value] : [intent.value, intent.name];
    if (!exists(from)) await this.files.follow(place(from), place(to));
  }
}
