import { parseCpuLimit } from '@incus/api/instances/instance-limits.js';

/**
 * The CPUs an instance gets for its `limits.cpu`: the set it names, or as many as it counts, the least given away ones
 * first. Undefined: all of them.
 * @param online CPUs the host offers.
 * @param taken Sets of the other instances that do not have all.
 * @param near Those of its NUMA nodes; a set of CPUs that it names itself counts more.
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
    // All of them are still not all of the host's.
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

/** As cgroup files have it: `0,2-3` would do too, single numbers always do. */
export const formatCpuset = (cpus: readonly number[]): string => cpus.join(',');
