/** The values of the keys `replication.*`. */

import type { ConfigMap } from '../values/config-map.js';
import { quote } from '../values/go-text.js';
import type { Check } from '../values/value-checks.js';
import { REPLICATION_INTERVAL, REPLICATION_MAX_AGE, REPLICATION_MEMBERS } from './replication.js';

const UNIT_MS: Readonly<Record<string, number>> = { s: 1000, m: 60_000, h: 3_600_000 };
const INTERVAL_MS = { min: 2_000, usual: 300_000, max: 86_400_000 };
const MAX_AGE_MS = { min: 5_000, max: Infinity };
const SLOW_UPDATE_MS = 300_000;
const ENTRIES_MAX = 32;

/** Names of members, and of groups with their `@`. Empty: the instance is not replicated. */
export const replicationEntries = (config: ConfigMap): string[] =>
  config[REPLICATION_MEMBERS] ? config[REPLICATION_MEMBERS].split(',').map((entry) => entry.trim()) : [];

export const replicationIntervalMs = (config: ConfigMap): number => parseInterval(config[REPLICATION_INTERVAL] ?? '') ?? INTERVAL_MS.usual;

/**
 * How much a failover by healing may lose. By default, a replica may miss one update, and the next may be slow.
 * @param thresholdMs Of healing. Every replica ages by that much before a failover begins.
 */
export const replicationMaxAgeMs = (config: ConfigMap, thresholdMs = 0): number =>
  parseInterval(config[REPLICATION_MAX_AGE] ?? '', MAX_AGE_MS) ??
  2 * Math.max(replicationIntervalMs(config), INTERVAL_MS.usual) + Math.max(SLOW_UPDATE_MS, thresholdMs);

export const replicationMaxAgeError: Check = (value) =>
  value === '' || parseInterval(value, MAX_AGE_MS) !== undefined
    ? undefined
    : `Invalid age ${quote(value)}: expected a number with s, m or h, of at least 5s`;

export const replicationMembersError: Check = (value) => {
  const entries = replicationEntries({ [REPLICATION_MEMBERS]: value });
  if (entries.length > ENTRIES_MAX) return `More than ${ENTRIES_MAX} entries. Use a cluster group`;
  const bad = entries.find((entry) => !/^@?[^@\s\p{Cc}][^\s\p{Cc}]*$/u.test(entry));
  return bad === undefined ? undefined : `Invalid entry ${quote(bad)}: expected the name of a cluster member, or @GROUP`;
};

export const replicationIntervalError: Check = (value) =>
  value === '' || parseInterval(value) !== undefined
    ? undefined
    : `Invalid interval ${quote(value)}: expected a number with s, m or h, from 2s to 24h`;

function parseInterval(text: string, { min, max }: Record<'min' | 'max', number> = INTERVAL_MS): number | undefined {
  const [, count, unit = ''] = /^(\d{1,5})([smh])$/.exec(text) ?? [];
  const ms = Number(count) * (UNIT_MS[unit] ?? 0);
  return ms >= min && ms <= max ? ms : undefined;
}
