import type { ConfigMap } from '@incus/api/values/config-map.js';
import { withoutEmpty } from '../text/commands.js';
import { update } from './requests.js';

/** The fields of a form that differ from the configuration that it began with. An empty value unsets its key. */
export const changedKeys = (before: ConfigMap, fields: ConfigMap): ConfigMap =>
  Object.fromEntries(
    Object.entries(fields)
      .map(([key, value]) => [key, value.trim()] as const)
      .filter(([key, value]) => value !== (before[key] ?? '').trim()),
  );

/** Sets these keys of an object, and leaves its others as they are now. */
export const setKeys = (url: string, changes: ConfigMap): Promise<void> =>
  update<{ readonly config: ConfigMap }>(url, (current) => {
    const kept = Object.entries(current.config).filter(([key]) => !Object.hasOwn(changes, key));
    return { ...current, config: { ...Object.fromEntries(kept), ...withoutEmpty(changes) } };
  });
