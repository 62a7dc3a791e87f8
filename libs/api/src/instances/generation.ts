import type { ConfigMap, DevicesMap } from '../values/config-map.js';

/** Changes whenever a restore, a rebuild or a refresh replaces the files of an instance. */
export const GENERATION_KEY = 'volatile.uuid.generation';

/** The error of a copy that would get the new files of its source with the former configuration. */
export const SOURCE_REPLACED = 'The source was restored, rebuilt, refreshed or moved while this request waited. Repeat it';

/** Changes when an instance's data is replaced, or moves to a different pool. A copy must not mix what it has read before and after. */
export function dataVersionOf(config: ConfigMap, expandedDevices: DevicesMap): string {
  const root = Object.values(expandedDevices).find((one) => one['type'] === 'disk' && one['path'] === '/' && !one['source']);
  return `${config[GENERATION_KEY] ?? ''} ${root?.['pool'] ?? ''}`;
}
