/** The form `sockets=2,cores=4,threads=2` of `limits.cpu`, for VMs. */
import { parseInteger, quote } from './go-text.js';

export interface CpuTopology {
  readonly sockets: number;
  /** In each socket. */
  readonly cores: number;
  /** In each core. */
  readonly threads: number;
}

/** A set or a topology with more CPUs is a typing error, not a server. */
export const CPUS_MAX = 65_536;

/** Whether a value of `limits.cpu` is meant as a topology. */
export const isCpuTopology = (value: string | undefined): boolean => value?.includes('=') === true;

/** A field that is left out is 1. @returns The topology, or the text of the error. */
export function readCpuTopology(value: string): CpuTopology | string {
  const given: Partial<Record<keyof CpuTopology, number>> = {};
  for (const entry of value.split(',').map((text) => text.trim())) {
    const at = entry.indexOf('=');
    if (at < 0) return `Invalid CPU topology entry: ${quote(entry)}`;
    const [key, text] = [entry.slice(0, at).trim(), entry.slice(at + 1).trim()];
    const parsed = parseInteger(text, 'int64', 'Atoi');
    if (Object.hasOwn(given, key)) return `Duplicate CPU topology entry: ${quote(key)}`;
    if (parsed.error !== undefined || parsed.value < 1) return `Invalid CPU topology value for ${quote(key)}: ${quote(text)}`;
    if (key !== 'sockets' && key !== 'cores' && key !== 'threads') return `Unknown CPU topology entry: ${quote(key)}`;
    given[key] = Number(parsed.value);
  }
  const { sockets = 1, cores = 1, threads = 1 } = given;
  return sockets * cores * threads > CPUS_MAX ? `CPU topology has more than ${CPUS_MAX} CPUs` : { sockets, cores, threads };
}
