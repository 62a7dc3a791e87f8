import type { ConfigMap } from '../values/config-map.js';
import { isFalse, parseInteger } from '../values/go-text.js';
import { byteSizeError, parseByteSize } from '../values/units.js';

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

const itemsOf = (text: string): string[] =>
  text
    .split(',')
    .map((item) => item.trim())
    .filter((item) => item !== '');
