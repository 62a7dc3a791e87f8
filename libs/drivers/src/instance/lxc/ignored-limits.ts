/** Limits that are valid, but cannot have an effect on this host. Missing cgroup controllers have warnings of their own. */
import { parseCpuLimit, parseSwapLimit } from '@incus/api/instances/instance-limits.js';
import { isTrue } from '@incus/api/values/go-text.js';
import type { LimitHost } from './lxc-limits.js';

type Config = Readonly<Record<string, string>>;
type Host = LimitHost & { readonly onlineCpus: readonly number[] };

/** One sentence for each such key. A container starts with them, because it may come from a different host. */
export function ignoredLimits(config: Config, { cgroups, onlineCpus }: Host): string[] {
  const found: string[] = [];
  const priority = config['limits.memory.swap.priority'];
  const maySwap = parseSwapLimit(config['limits.memory.swap']).kind !== 'forbidden';
  if (priority && Number(priority) !== 10 && maySwap && cgroups.controllers.get('memory')?.version === 'v2')
    found.push('limits.memory.swap.priority has no effect with cgroups v2. Use limits.memory.swap instead');
  const cpu = parseCpuLimit(config['limits.cpu']);
  if (cpu?.kind === 'set' && !cpu.cpus.some((one) => onlineCpus.includes(one)))
    found.push(`limits.cpu names no CPU of this host. Choose from ${onlineCpus.join(',')}`);
  const compat = ['security.syscalls.deny_compat', 'security.syscalls.blacklist_compat'].find((key) => isTrue(config[key]));
  if (compat !== undefined) found.push(`${compat} has no effect, as in Incus. Name the calls in security.syscalls.deny instead`);
  return found;
}
