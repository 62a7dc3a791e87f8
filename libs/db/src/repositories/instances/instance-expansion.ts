import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { sortedMap } from '../core/config-rows.js';

/** Later profiles win over earlier ones, the instance's own over all. Maps that add nothing are shared, not copied. */
export function expand(
  own: { readonly config: ConfigMap; readonly devices: DevicesMap },
  profiles: readonly { readonly config: ConfigMap; readonly devices: DevicesMap }[],
): { readonly config: ConfigMap; readonly devices: DevicesMap } {
  return {
    config: layered([...profiles.map((profile) => profile.config), own.config]),
    devices: layered([...profiles.map((profile) => profile.devices), own.devices]),
  };
}

/** A thousand instances usually share one profile: most layers are empty, and one alone is the result. */
export function layered<V>(layers: readonly Readonly<Record<string, V>>[]): Record<string, V> {
  const filled = layers.filter((layer) => hasKeys(layer));
  const [only] = filled;
  if (filled.length <= 1) return only ?? {};
  return sortedMap(Object.assign({}, ...filled) as Record<string, V>);
}

export function hasKeys(map: object): boolean {
  for (const _ in map) return true;
  return false;
}
