/** Where on the host the CPUs and the memory of a VM are: `limits.cpu` with a set of CPUs, and `limits.cpu.nodes`. */
import { parseCpuLimit, parseNumberRanges } from '@incus/api/instances/instance-limits.js';
import { invalid } from '@incus/base/fault.js';
import { cpusOfNodes } from '../../../host/resources/numa-nodes.js';
import { SysTree } from '../../../host/resources/sys-tree.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import type { QemuHost } from '../host/qemu-host.js';

type Spec = Pick<VmSpec, 'id' | 'config'>;
type Host = Pick<QemuHost, 'cpus' | 'numaNodes'>;

/** A CPU of the host that a vCPU is pinned to. */
export interface Pin {
  readonly cpu: number;
  readonly socket: number;
  /** The lowest CPU among the threads of its core: the kernel's core ids repeat across dies and clusters. */
  readonly core: number;
  /** Undefined on a kernel without NUMA. */
  readonly node: number | undefined;
}

/**
 * The pins in the order of the guest's CPUs: by socket, core and thread. Undefined unless `limits.cpu` is a set.
 * @throws Fault `invalid` for a CPU that is not online
 */
export async function pinsOf({ config }: Spec, host: Host, tree = new SysTree()): Promise<readonly Pin[] | undefined> {
  const limit = parseCpuLimit(config['limits.cpu']);
  if (limit?.kind !== 'set') return undefined;
  const missing = limit.cpus.filter((cpu) => !host.cpus.includes(cpu));
  if (missing.length > 0 || limit.cpus.length === 0)
    throw invalid(`Unavailable CPUs requested: ${config['limits.cpu']}. Set limits.cpu to a number, or to CPUs that this server has`);
  const pins = limit.cpus.map(async (cpu): Promise<Pin> => {
    const directory = `/sys/devices/system/cpu/cpu${cpu}/topology`;
    const [socket = 0, threads] = await Promise.all([
      tree.integer(`${directory}/physical_package_id`),
      tree.text(`${directory}/thread_siblings_list`),
    ]);
    const [node] = [...host.numaNodes].find(([, cpus]) => cpus.includes(cpu)) ?? [];
    return { cpu, socket, core: threads ? (parseNumberRanges(threads)[0] ?? cpu) : cpu, node };
  });
  return (await Promise.all(pins)).sort((a, b) => a.socket - b.socket || a.core - b.core || a.cpu - b.cpu);
}

/** The topology that the pins have on the host. If they are uneven, as with one thread of a core and both of another, each is a core. */
export function shapeOf(pins: readonly Pin[]): { readonly sockets: number; readonly cores: number; readonly threads: number } {
  const sizes = (key: 'socket' | 'core'): number[] => {
    const counts = new Map<number, number>();
    for (const pin of pins) counts.set(pin[key], (counts.get(pin[key]) ?? 0) + 1);
    return [...counts.values()];
  };
  const [sockets, cores] = [sizes('socket'), sizes('core')];
  if (new Set(sockets).size > 1 || new Set(cores).size > 1) return { sockets: 1, cores: pins.length, threads: 1 };
  return { sockets: sockets.length, cores: cores.length / sockets.length, threads: pins.length / cores.length };
}

/** For a VM that boots, or whose `limits.cpu.nodes` changes. @throws Fault `invalid` for a node that the host lacks */
export function requireNodes({ config }: Spec, { numaNodes }: Host): void {
  cpusOfNodes(config['limits.cpu.nodes'], numaNodes, []);
}

/** The nodes of `limits.cpu.nodes` that this host has: a resumed VM may come from one with more. With `balanced`, VMs take turns by id. */
export function nodesFor({ id, config }: Spec, { numaNodes }: Host): readonly number[] {
  const limit = config['limits.cpu.nodes'];
  if (!limit) return [];
  if (limit !== 'balanced') return parseNumberRanges(limit).filter((node) => numaNodes.has(node));
  const withCpus = [...numaNodes].filter(([, cpus]) => cpus.length > 0).map(([node]) => node);
  return withCpus.slice(id % withCpus.length).slice(0, 1);
}

/** The CPUs of the host on which vCPUs without a pin may run. */
export function cpusFor(spec: Spec, host: Host): readonly number[] {
  const cpus = nodesFor(spec, host).flatMap((node) => host.numaNodes.get(node) ?? []);
  return cpus.length === 0 ? host.cpus : cpus.toSorted((a, b) => a - b);
}

/** Memory can be bound only to these: the kernel refuses a node that has CPUs and no memory. */
export async function nodesWithMemory(tree = new SysTree()): Promise<readonly number[]> {
  const nodes = await tree.text('/sys/devices/system/node/has_memory');
  return nodes ? parseNumberRanges(nodes) : [];
}
