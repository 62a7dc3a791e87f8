/**
 * How long the lists in a request may be; `docs/reference/limits.md` states them. They are checked before a list is parsed. A value that is
 * stored already is not judged again while it stays as it is.
 */

import { invalid } from '@incus/base/fault.js';

import type { ConfigMap } from './config-map.js';
import { quote } from './go-text.js';

export const LIST_LIMITS = {
  addressesOfSet: 100_000,
  aclRules: 2_000,
  aclEntries: 10_000,
  /** Keys, and entries and characters in the values, of one configuration, or of all devices of an instance or a profile. */
  configKeys: 3_000,
  configEntries: 5_000,
  configCharacters: 256 * 1024,
  devices: 500,
  nics: 128,
  idmapLines: 1_000,
  proxyPorts: 131_072,
  /** Port specifications, backends and port ranges of one forward or load balancer. */
  portEntries: 2_000,
  /** Ports that need a firewall rule or an OVN entry each. */
  singlePorts: 20_000,
  zoneRecordEntries: 2_000,
  groupMembers: 3_000,
  groupRoles: 1_000,
} as const;

/**
 * @param what Plural, with its owner: `addresses in a set`.
 * @param stored The count before the change: what is above the limit already may stay or shrink.
 * @throws Fault `invalid`
 */
export function requireAtMost(what: string, count: number, most: number, stored: () => number = () => 0): void {
  if (count > most && count > stored()) throw invalid(`Too many ${what}: ${count}, and at most ${most} are allowed`);
}

/** Entries of a list, counted without splitting it. Long entries count several times, as they take longer to parse. */
export function entryCount(list: string | undefined, separator = ','): number {
  if (list === undefined || list === '') return 0;
  let count = 1;
  for (let at = list.indexOf(separator); at >= 0; at = list.indexOf(separator, at + 1)) count++;
  return Math.max(count, Math.ceil(list.length / ENTRY_LENGTH_MAX));
}

/** Enough for a range of two IPv6 addresses. */
const ENTRY_LENGTH_MAX = 100;

/** Values that are text for users or for other programs: the daemon does not split them into entries. */
const FREE_TEXT =
  /^(?:(?:user|image|environment|cloud-init|smbios11|systemd|oci|initial)\.|raw\.(?!idmap$)|volatile\..*(?:idmap|vm\.definition|boot_state))/;

const keyCount = (configs: readonly Readonly<ConfigMap>[]): number => configs.reduce((sum, config) => sum + Object.keys(config).length, 0);

const parsedValues = (configs: readonly Readonly<ConfigMap>[]): [key: string, value: string][] =>
  configs.flatMap((config) => Object.entries(config).filter(([key]) => !FREE_TEXT.test(key)));

/**
 * Bounds the work of validating and storing configuration.
 * @param configs One configuration, or the options of several devices.
 * @param stored The same before the change. @throws Fault `invalid`
 */
export function requireShortLists(configs: readonly Readonly<ConfigMap>[], stored: readonly Readonly<ConfigMap>[] = []): void {
  requireAtMost('configuration keys', keyCount(configs), LIST_LIMITS.configKeys, () => keyCount(stored));
  const values = parsedValues(configs);
  const limit = (what: string, most: number, size: (value: string, key: string) => number): void => {
    const sum = (all: typeof values): number => all.reduce((total, [key, value]) => total + size(value, key), 0);
    const count = sum(values);
    if (count <= most) return;
    const [largest] = values.reduce((a, b) => (size(b[1], b[0]) > size(a[1], a[0]) ? b : a));
    requireAtMost(`${what} (most are in ${quote(largest.slice(0, 100))})`, count, most, () => sum(parsedValues(stored)));
  };
  limit('characters in configuration values', LIST_LIMITS.configCharacters, (value) => value.length);
  limit('list entries in configuration values', LIST_LIMITS.configEntries, (value) => (value.includes(',') ? entryCount(value) : 0));
  limit('ID map lines', LIST_LIMITS.idmapLines, (value, key) => (key === 'raw.idmap' ? entryCount(value.trim(), '\n') : 0));
}
