/** Rules become stricter between versions. A value that is stored already is not judged again while it stays as it is. */

import { Fault } from '@incus/base/fault.js';

import type { ConfigMap } from './config-map.js';

/** The entries of `config` that differ from the stored ones. */
export const changedValues = (config: Readonly<ConfigMap>, stored: Readonly<ConfigMap> = {}): ConfigMap =>
  Object.fromEntries(Object.entries(config).filter(([key, value]) => stored[key] !== value));

/**
 * Validates a whole configuration, except for the unchanged values that `validate` refuses. The other unchanged values still count
 * for rules about several keys.
 *
 * @param validate Names the key of an invalid value in the `detail` of its Fault.
 * @throws Fault of `validate`
 */
export function validateChanges(config: Readonly<ConfigMap>, stored: Readonly<ConfigMap>, validate: (config: ConfigMap) => void): void {
  const judged = { ...config };
  for (;;) {
    try {
      return validate(judged);
    } catch (error) {
      const key = error instanceof Fault ? error.detail['key'] : undefined;
      if (typeof key !== 'string' || !Object.hasOwn(judged, key) || judged[key] !== stored[key]) throw error;
      delete judged[key];
    }
  }
}
