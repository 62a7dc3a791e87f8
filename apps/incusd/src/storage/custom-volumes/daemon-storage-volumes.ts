import { Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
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

  /** For whatever reads or writes the content of a volume: these have the images and backups of all projects. @throws Fault `invalid` */
  refuseUse(volume: Named & { readonly project: string }): void {
    if (this.isExactly(volume)) throw invalid(`Volume ${quote(volume.name)} is used by Incus itself, as ${this.keyOf(volume) ?? ''}`);
  }

  /** The server key that names the volume. Like Incus, this compares pool and name and ignores the project. */
  keyOf({ pool, name }: Named): string | undefined {
    const config = this.local.config();
    return DAEMON_VOLUME_KEYS.find((key) => config[key] === `${pool}/${name}`);
  }
}
