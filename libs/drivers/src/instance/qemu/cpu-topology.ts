import { z } from 'zod';
import { parseCpuLimit } from '@incus/api/instance-limits.js';
import type { InstanceSpec } from '../driver.js';
import type { QemuHost } from './qemu-host.js';
import type { QmpClient } from './qmp-client.js';

/** As QEMU's option `-smp` has it. */
export interface Topology {
  readonly cpus: number;
  /** What may be added while the guest runs. */
  readonly maxcpus?: number;
}

const count = z.int().nonnegative();

export const TopologySchema: z.ZodType<Topology> = z.object({ cpus: count, maxcpus: count });

/** More than any guest gets by default, and few enough for every firmware. */
const CPUS_MAX = 64;

/** For `limits.cpu`: a number can grow while the guest runs; of a set each CPU is one of the guest's. Default: one. */
export function topologyOf({ config }: InstanceSpec, host: QemuHost, saved: Topology | undefined): Topology {
  if (saved !== undefined) return saved;
  const parsed = parseCpuLimit(config['limits.cpu']);
  if (parsed?.kind === 'set') return { cpus: parsed.cpus.length };
  const cpus = parsed?.count ?? 1;
  return { cpus, maxcpus: Math.max(cpus, Math.min(host.cpus.length, CPUS_MAX)) };
}

/** The CPUs that a running VM has now. */
export async function presentTopology(monitor: QmpClient): Promise<Topology> {
  // Unlike `query-hotpluggable-cpus`, these work on arm64 too.
  const [cpus, { maxcpus }] = await Promise.all([
    monitor.run<readonly unknown[]>('query-cpus-fast'),
    monitor.run<{ readonly maxcpus: number }>('qom-get', { path: '/machine', property: 'smp' }),
  ]);
  return { cpus: cpus.length, maxcpus };
}
