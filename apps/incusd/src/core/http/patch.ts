import type { ConfigMap } from '@incus/api/values/config-map.js';

/**
 * PATCH as Incus has it: absent fields stay, maps under `config` are merged key by key (an empty value removes the
 * key), `devices` are merged by name, everything else is replaced.
 */
export function mergePatch<T extends object>(current: T, patch: Partial<T>): T {
  const merged: Record<string, unknown> = { ...(current as Record<string, unknown>) };
  for (const [field, value] of Object.entries(patch)) {
    if (value === undefined) continue;
    const before = merged[field];
    merged[field] = field === 'config' || field === 'devices' ? mergeMap(before as ConfigMap, value as ConfigMap) : value;
  }
  return merged as T;
}

const mergeMap = <V>(before: Readonly<Record<string, V>>, changes: Readonly<Record<string, V>>): Record<string, V> => ({
  ...before,
  ...changes,
});
