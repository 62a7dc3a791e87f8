import { Injectable } from '@nestjs/common';
import type { LocalStore } from '@incus/db/local/local-store.js';
import { LocalStoreOf } from '../store.port.js';

/** The custom volumes that hold the daemon's images or backups. */
@Injectable()
export class DaemonVolumes {
  constructor(@LocalStoreOf private readonly local: LocalStore) {}

  /** Like Incus, this compares pool and name and ignores the project. */
  uses(volume: { readonly pool: string; readonly name: string }): boolean {
    const config = this.local.config();
    return [config['storage.backups_volume'], config['storage.images_volume']].includes(`${volume.pool}/${volume.name}`);
  }
}
