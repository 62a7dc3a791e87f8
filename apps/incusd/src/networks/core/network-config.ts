import { MEMBER_NETWORK_KEYS } from '@incus/api/networks/network-types.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';

export const withoutEmpty = (config: ConfigMap): ConfigMap =>
  Object.fromEntries(Object.entries(config).filter(([, value]) => value !== ''));

/** The keys that all members share. */
export const sharedNetworkKeys = (config: ConfigMap): ConfigMap =>
  Object.fromEntries(Object.entries(config).filter(([key]) => !MEMBER_NETWORK_KEYS.has(key)));

/**
 * In a cluster, a request changes either the shared keys or, with `target`, one member's keys. Adds the other part to what it asks for.
 * @throws Fault `invalid` if it changes a key of the other part
 */
export function withKeptKeys(current: ConfigMap, asked: ConfigMap, target: string): ConfigMap {
  for (const [key, value] of Object.entries(asked)) {
    const isMemberKey = MEMBER_NETWORK_KEYS.has(key);
    if (target === '' && isMemberKey) throw invalid(`Config key ${quote(key)} is cluster member specific`);
    if (target !== '' && !isMemberKey && current[key] !== value)
      throw invalid(`Config key ${quote(key)} may not be used as member-specific key`);
  }
  const kept = Object.entries(current).filter(([key]) => MEMBER_NETWORK_KEYS.has(key) === (target === ''));
  return { ...Object.fromEntries(kept), ...asked };
}
