import type { ConfigMap } from '../values/config-map.js';
import { durationSeconds } from '../values/durations.js';
import { isFalse, parseInteger, quote } from '../values/go-text.js';
import { byteSizeError, parseByteSize } from '../values/units.js';
import { type Check, optional } from '../values/value-checks.js';
import { type KeyRules, safe } from '../values/key-rules.js';

/** An I/O limit per second. Undefined: unlimited. */
export interface DiskRates {
  readonly bytes?: number;
  readonly operations?: number;
}

const OPERATIONS = 'iops';

/** What is wrong with a limit such as `10MiB`, `500iops` or both, separated by a comma. */
export function diskRatesError(text: string): string | undefined {
  for (const item of itemsOf(text)) {
    const error = item.endsWith(OPERATIONS)
      ? parseInteger(item.slice(0, -OPERATIONS.length), 'int64', 'ParseInt').error
      : byteSizeError(item);
    if (error !== undefined) return error;
  }
  return undefined;
}

/** @param text Without an error, or a word such as `off`, which earlier versions stored for no limit. */
function diskRates(text: string): DiskRates {
  const items = isFalse(text) ? [] : itemsOf(text);
  const operations = items.find((item) => item.endsWith(OPERATIONS));
  const bytes = items.find((item) => !item.endsWith(OPERATIONS));
  return {
    ...(bytes === undefined ? {} : { bytes: parseByteSize(bytes) }),
    ...(operations === undefined ? {} : { operations: Number(operations.slice(0, -OPERATIONS.length)) }),
  };
}

/** Limits of a disk device; `limits.max` stands for both directions. */
export function diskLimits(device: Readonly<ConfigMap>): { readonly read: DiskRates; readonly write: DiskRates } {
  const { 'limits.max': max, 'limits.read': read = '', 'limits.write': write = '' } = device;
  return { read: diskRates(max || read), write: diskRates(max || write) };
}

const DIRECTIONS = ['read', 'write'] as const;
const DAY_SECONDS = 86_400;

const isBurstLength: Check = (value) => {
  const seconds = durationSeconds(value) ?? 0;
  return seconds >= 1 && seconds <= DAY_SECONDS ? undefined : `Invalid duration ${quote(value)}: expected one from 1s to 24h`;
};

export const DISK_BURST_RULES: KeyRules = Object.fromEntries(
  [...DIRECTIONS, 'max'].flatMap((direction) => [
    [`limits.${direction}.burst`, safe(diskRatesError)],
    [`limits.${direction}.burst.length`, safe(optional(isBurstLength))],
  ]),
);

export const DISK_BURST_OPTIONS: readonly string[] = Object.keys(DISK_BURST_RULES);

/** The rates that a disk may reach for some seconds. Undefined: it has no burst in this direction. */
export function diskBurst(
  device: Readonly<ConfigMap>,
  direction: 'read' | 'write',
): (DiskRates & { readonly seconds: number }) | undefined {
  const textOf = (suffix: string): string => device[`limits.max.${suffix}`] || device[`limits.${direction}.${suffix}`] || '';
  const rates = diskRates(textOf('burst'));
  return rates.bytes || rates.operations ? { ...rates, seconds: durationSeconds(textOf('burst.length')) ?? 1 } : undefined;
}

/** @param device Each of its options is valid by itself. */
export function diskBurstError(device: Readonly<ConfigMap>): string | undefined {
  if (device['limits.max.burst.length'] && DIRECTIONS.every((direction) => diskBurst(device, direction) === undefined))
    return 'limits.max.burst.length requires a burst I/O limit to be set';
  for (const direction of DIRECTIONS) {
    const burst = diskBurst(device, direction);
    if (burst === undefined && device[`limits.${direction}.burst.length`])
      return `limits.${direction}.burst.length requires a ${direction} burst I/O limit to be set`;
    for (const [unit, name] of UNITS) {
      const rate = burst?.[unit] ?? 0;
      if (rate === 0) continue;
      const sustained = diskLimits(device)[direction][unit] ?? 0;
      if (sustained <= 0) return `A ${direction} ${name} burst limit requires a matching sustained limit`;
      if (rate < sustained) return `The ${direction} ${name} burst limit must be higher than the sustained limit`;
    }
  }
  return undefined;
}

const UNITS = [
  ['bytes', 'byte/s'],
  ['operations', 'IOPS'],
] as const;

const itemsOf = (text: string): string[] =>
  text
    .split(',')
    .map((item) => item.trim())
    .filter((item) => item !== '');
