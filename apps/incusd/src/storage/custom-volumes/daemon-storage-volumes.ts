import { Injectable } from '@nestjs/common';
import type { LocalStore } from '@incus/db/local/local-store.js';
import { LocalStoreOf } from '../../core/store.port.js';

export const DAEMON_VOLUME_KEYS: readonly string[] = ['storage.backups_volume', 'storage.images_volume'];

type Named = { readonly pool: string; readonly name: string };

/** The custom volumes that hold the daemon's images or backups. */
@Injectable()
export class DaemonVolumes {
  constructor(@LocalStoreOf private readonly local: LocalStore) {}

  uses(volume: Named): boolean {
    return this.keyOf(volume) !== undefined;
  }

  /** As {@link uses}, but not for a volume of the same name in a different project. */
  isExactly(volume: Named & { readonly project: string }): boolean {
    return volume.project === 'default' && this.uses(volume);
  }

  /** The server key that names the volume. Like Incus, this compares pool and name and ignores the project. */
  keyOf({ pool, name }: Named): string | undefined {
    const config = this.local.config();
    return DAEMON_VOLUME_KEYS.find((key) => config[key] === `${pool}/${name}`);
  }
}
