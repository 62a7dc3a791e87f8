/** Readers for the `limits.*` keys of instances and devices. All take values that already passed validation and throw on others. */

import { invalid } from '@incus/base/fault.js';

import type { ConfigMap } from '../values/config-map.js';
import { CPUS_MAX, type CpuTopology, isCpuTopology, readCpuTopology } from '../values/cpu-topology.js';
import { isFalse, isTrueOrEmpty, parseInteger } from '../values/go-text.js';
import { parseByteSize } from '../values/units.js';
import { isCpuSet } from '../values/value-checks.js';

export type CpuLimit =
  /** That many CPUs, any of them. */
  | { readonly kind: 'count'; readonly count: number }
  /** Exactly these CPUs, ascending. */
  | { readonly kind: 'set'; readonly cpus: readonly number[] }
  /** Any CPUs, which a VM sees in this arrangement. */
  | ({ readonly kind: 'topology' } & CpuTopology);

/**
 * Reads `limits.cpu`: `4`, `0-3`, `1,3,5-7`, `sockets=2,cores=4`. One CPU alone is written as a range, `3-3`.
 *
 * @returns Undefined when not set: no limit.
 * @throws Fault `invalid`.
 */
export function parseCpuLimit(value: string | undefined): CpuLimit | undefined {
  if (value === undefined || value === '') return undefined;
  if (isCpuTopology(value)) {
    const topology = readCpuTopology(value);
    if (typeof topology === 'string') throw invalid(topology);
    return { kind: 'topology', ...topology };
  }
  const error = isCpuSet(value);
  if (error !== undefined) throw invalid(error);
  if (/^[0-9]+$/.test(value)) return { kind: 'count', count: Number(value) };
  return { kind: 'set', cpus: parseNumberRanges(value) };
}

/** How many CPUs a limit gives. Undefined: there is no limit. */
export function cpuCount(limit: CpuLimit | undefined): number | undefined {
  if (limit?.kind === 'topology') return limit.sockets * limit.cores * limit.threads;
  return limit?.kind === 'set' ? limit.cpus.length : limit?.count;
}

/** Reads `0-3,7` into ascending numbers, each once. */
export function parseNumberRanges(value: string): readonly number[] {
  const ranges: (readonly [low: number, high: number])[] = [];
  for (const chunk of value.split(',')) {
    const [low = '', high = low] = chunk.trim().split('-');
    if (!/^[0-9]+$/.test(low) || !/^[0-9]+$/.test(high)) throw invalid(`Invalid cpuset value: ${value}`);
    // Loops over all instances read this, so one stored value must neither fail nor take long.
    ranges.push([Number(low), Math.min(Number(high), CPUS_MAX - 1)]);
  }
  const numbers: number[] = [];
  for (const [low, high] of ranges.sort((a, b) => a[0] - b[0]))
    for (let number = Math.max(low, (numbers.at(-1) ?? -1) + 1); number <= high; number++) numbers.push(number);
  return numbers;
}

/** How the CPU scheduler treats an instance, from `limits.cpu.allowance` and `limits.cpu.priority`. */
export interface CpuShare {
  /** Weight where the most is 1024 (cgroup v1) or 100 (cgroup v2). */
  readonly shares: number;
  /** Microseconds of CPU time in each period; undefined: no hard limit. */
  readonly quotaUs: number | undefined;
  readonly periodUs: number | undefined;
}

/**
 * @param allowance `50%` (a weight) or `25ms/100ms` (a hard limit).
 * @param priority 0 to 10; every step below 10 takes one from the weight.
 * @throws Fault `invalid`.
 */
export function parseCpuShare(allowance: string | undefined, priority: string | undefined, cgroup: 'v1' | 'v2'): CpuShare {
  const most = cgroup === 'v2' ? 100 : 1024;
  const handicap = 10 - (priority ? intOrThrow(priority) : 10);
  const withHandicap = (shares: number): number => Math.max(0, shares - handicap);
  if (!allowance) return { shares: withHandicap(most), quotaUs: undefined, periodUs: undefined };
  if (allowance.endsWith('%')) {
    const percent = intOrThrow(allowance.slice(0, -1));
    return { shares: withHandicap(Math.trunc((most / 100) * percent)), quotaUs: undefined, periodUs: undefined };
  }
  const slash = allowance.indexOf('/');
  if (slash < 0) throw invalid(`Invalid allowance: ${allowance}`);
  const milliseconds = (text: string): number => intOrThrow(text.endsWith('ms') ? text.slice(0, -2) : text);
  return {
    shares: withHandicap(most),
    quotaUs: milliseconds(allowance.slice(0, slash)) * 1000,
    periodUs: milliseconds(allowance.slice(slash + 1)) * 1000,
  };
}

/**
 * Reads `limits.memory`: a size or a share of the host's memory such as `50%`.
 *
 * @returns Bytes; undefined when not set: no limit.
 * @throws Fault `invalid`.
 */
export function parseMemoryLimit(value: string | undefined, hostMemoryBytes: number): number | undefined {
  if (value === undefined || value === '') return undefined;
  if (!value.endsWith('%')) return parseByteSize(value);
  return Math.trunc(hostMemoryBytes / 100) * intOrThrow(value.slice(0, -1));
}

export type SwapLimit =
  | { readonly kind: 'allowed' }
  | { readonly kind: 'forbidden' }
  /** So much swap and no more, on top of memory. */
  | { readonly kind: 'bytes'; readonly bytes: number };

/** Reads `limits.memory.swap`: a boolean or a size. */
export function parseSwapLimit(value: string | undefined): SwapLimit {
  if (isTrueOrEmpty(value)) return { kind: 'allowed' };
  if (value === undefined || isFalse(value)) return { kind: 'forbidden' };
  return { kind: 'bytes', bytes: parseByteSize(value) };
}

/** `limits.processes`; undefined: no limit. */
export const parseProcessesLimit = (value: string | undefined): number | undefined => (value ? intOrThrow(value) : undefined);

/** Resource limits of processes by their LXC name (`nofile`), values as given (`1024`, `1024:2048`, `unlimited`). */
export function kernelLimits(config: Readonly<ConfigMap>): ReadonlyMap<string, string> {
  const prefix = 'limits.kernel.';
  const keys = Object.keys(config).filter((key) => key.startsWith(prefix) && key.length > prefix.length);
  return new Map(keys.sort().map((key) => [key.slice(prefix.length), config[key] ?? '']));
}

function intOrThrow(text: string): number {
  const parsed = parseInteger(text, 'int64', 'Atoi');
  if (parsed.error !== undefined) throw invalid(parsed.error);
  return Number(parsed.value);
}
