import { invalid } from '@incus/base/fault.js';

import { formatFixed, parseInteger } from './go-text.js';

/**
 * Reads a size such as `10GiB`, `500MB`, `42` or `42B`.
 *
 * @returns Bytes; 0 for an empty text.
 * @throws Fault `invalid`.
 */
export const parseByteSize = (text: string): number => valueOrThrow(readSize(text, BYTE_UNITS, (input) => `Invalid value: ${input}`));

/** What is wrong with a size, or undefined. */
export const byteSizeError = (text: string): string | undefined => readSize(text, BYTE_UNITS, (input) => `Invalid value: ${input}`).error;

/**
 * Reads a data rate such as `100Mbit` or `1Gibit`.
 *
 * @returns Bits; 0 for an empty text.
 * @throws Fault `invalid`.
 */
export const parseBitSize = (text: string): number =>
  valueOrThrow(readSize(text, BIT_UNITS, (_input, suffix) => `Unsupported suffix: ${suffix}`));

/** Bytes with decimal units: `1.50GB`. */
export const formatByteSize = (bytes: number, decimals = 2): string => format(bytes, decimals, 1000, ['kB', 'MB', 'GB', 'TB', 'PB', 'EB']);

/** Bytes with binary units: `1.50GiB`. */
export const formatByteSizeIec = (bytes: number, decimals = 2): string =>
  format(bytes, decimals, 1024, ['KiB', 'MiB', 'GiB', 'TiB', 'PiB', 'EiB']);

type Size = { readonly value: bigint; readonly error?: undefined } | { readonly error: string };

const DECIMAL_PREFIXES = ['k', 'M', 'G', 'T', 'P', 'E'] as const;
const BINARY_PREFIXES = ['Ki', 'Mi', 'Gi', 'Ti', 'Pi', 'Ei'] as const;
const INT64_MAX = 2n ** 63n - 1n;

const unitsOf = (unit: string, bare: readonly string[]): ReadonlyMap<string, bigint> =>
  new Map([
    ...bare.map((suffix): [string, bigint] => [suffix, 1n]),
    ...DECIMAL_PREFIXES.map((prefix, index): [string, bigint] => [prefix + unit, 1000n ** BigInt(index + 1)]),
    ...BINARY_PREFIXES.map((prefix, index): [string, bigint] => [prefix + unit, 1024n ** BigInt(index + 1)]),
  ]);

const BYTE_UNITS = unitsOf('B', ['', 'B', ' bytes']);
const BIT_UNITS = unitsOf('bit', ['', 'bit']);

function readSize(text: string, units: ReadonlyMap<string, bigint>, badSuffix: (input: string, suffix: string) => string): Size {
  if (text === '') return { value: 0n };
  const digits = /^[0-9]*/.exec(text)?.[0] ?? '';
  if (digits === '') return { error: `Invalid value: ${text}` };
  const count = parseInteger(digits, 'int64', 'ParseInt');
  if (count.error !== undefined) return { error: `Invalid integer: ${text}` };
  const suffix = text.slice(digits.length);
  const unit = units.get(suffix);
  if (unit === undefined) return { error: badSuffix(text, suffix) };
  const value = count.value * unit;
  return value > INT64_MAX ? { error: `Overflow multiplying ${count.value} with ${unit}` } : { value };
}

function valueOrThrow(size: Size): number {
  if (size.error !== undefined) throw invalid(size.error);
  return Number(size.value);
}

function format(bytes: number, decimals: number, base: number, units: readonly string[]): string {
  if (bytes < base) return `${bytes}B`;
  let value = bytes;
  for (const unit of units) {
    value /= base;
    if (value < base) return formatFixed(value, decimals) + unit;
  }
  return `${formatFixed(value, decimals)}EB`;
}
