import { parseCpuLimit } from '@incus/api/instances/instance-limits.js';

/**
 * The CPUs for `limits.cpu`: the set that it names, or for a count, the least used CPUs. Undefined: all CPUs.
 * @param online The CPUs of the host.
 * @param taken The CPU sets of the other pinned instances.
 * @param near The CPUs of the instance's NUMA nodes. An explicit CPU set overrides them.
 */
export function assignCpus(
  limit: string | undefined,
  online: readonly number[],
  taken: Iterable<readonly number[]>,
  near?: readonly number[],
): readonly number[] | undefined {
  const parsed = parseCpuLimit(limit);
  if (near !== undefined && parsed?.kind !== 'set') {
    const offered = online.filter((cpu) => near.includes(cpu));
    // All CPUs of the NUMA nodes may still be fewer than the host has.
    if (offered.length > 0 && offered.length < online.length) return assignCpus(limit, offered, taken) ?? offered;
  }
  // Only VMs can have a topology.
  if (parsed === undefined || parsed.kind === 'topology') return undefined;
  if (parsed.kind === 'set') {
    const usable = parsed.cpus.filter((cpu) => online.includes(cpu));
    // A set of CPUs that are all gone would keep the instance from ever starting.
    return usable.length === 0 || usable.length === online.length ? undefined : usable;
  }
  if (parsed.count >= online.length) return undefined;
  const load = new Map(online.map((cpu) => [cpu, 0]));
  for (const cpus of taken) for (const cpu of cpus) load.set(cpu, (load.get(cpu) ?? 0) + 1);
  return online
    .toSorted((a, b) => (load.get(a) ?? 0) - (load.get(b) ?? 0) || a - b)
    .slice(0, parsed.count)
    .sort((a, b) => a - b);
}

/** Formats a CPU set for a cgroup file, as single numbers without ranges. */
export const formatCpuset = (cpus: readonly number[]): string => cpus.join(',');
