import { Fault } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { StorageDriver } from '@incus/drivers/storage/driver.js';

type Judged = Parameters<StorageDriver['volumes']['validate']>;

/** The keys that a driver accepts for a volume. The others may come from a different driver. */
export function knownConfig(
  driver: { readonly volumes: Pick<StorageDriver['volumes'], 'validate'> },
  volume: { readonly type: Judged[0]; readonly name: string; readonly contentType?: Judged[3] },
  config: ConfigMap,
): Record<string, string> {
  const isKnown = ([key, value]: [string, string]): boolean => {
    // Arguments for `mkfs` can name files of this host, so those of a backup or a different server are never used.
    if (key === 'block.create_options') return false;
    try {
      driver.volumes.validate(volume.type, { [key]: value }, volume.name, volume.contentType);
      return true;
    } catch (error) {
      if (error instanceof Fault) return false;
      throw error;
    }
  };
  return Object.fromEntries(Object.entries(config).filter(isKnown));
}
