import { isTrue } from '@incus/api/values/go-text.js';
import type { CpuPlan } from './cpu-options.js';
import { boundTo, nodeMemoryId, nodeOfSlot, UNEVEN_BYTES } from '../hardware/numa-nodes.js';
import { MEMORY_SLOTS, memoryObject, type MemorySlots, moduleDevice, moduleMemoryId } from '../hardware/vm-memory.js';
import { device, json, listed, type Words } from '../options/qemu-options.js';

/** The part of a VM's plan that decides its memory. */
export interface MemoryPlan extends CpuPlan {
  readonly memoryBytes: number;
  readonly memorySlots: MemorySlots | undefined;
}

/** The properties of `-machine` that concern memory. A guest with several NUMA nodes gets its memory by `-numa` instead. */
export const machineMemory = ({ topology }: MemoryPlan): Readonly<Record<string, string>> =>
  topology.nodes === undefined ? { 'memory-backend': nodeMemoryId(0) } : {};

/** In bytes. */
function memorySize({ spec, accelerator, layout, memoryBytes, topology }: MemoryPlan): number {
  if (topology.nodes !== undefined) return topology.nodes.reduce((sum, { bytes }) => sum + bytes, 0);
  if (layout !== undefined) return memoryBytes;
  const isEven = accelerator === 'kvm' || isTrue(spec.config['limits.memory.hugepages']);
  return Math.ceil(memoryBytes / 2 ** 20) * 2 ** 20 + (isEven ? 0 : UNEVEN_BYTES);
}

/** QEMU's options for the memory of a VM. Pure. */
export function memoryWords(plan: MemoryPlan): Words {
  const { spec, memorySlots } = plan;
  const { nodes, hostNodes = [] } = plan.topology;
  const bytes = memorySize(plan);
  const room = memorySlots === undefined ? {} : { slots: MEMORY_SLOTS, maxmem: `${(bytes + memorySlots.roomBytes) / 1024}K` };
  const memory = (id: string, size: number, node: number): Words =>
    json('-object', { ...memoryObject(spec, id, size), ...boundTo(hostNodes[node]) });
  return [
    ...listed('-m', '', { size: `${bytes / 1024}K`, ...room }),
    ...(nodes ?? [{ bytes }]).flatMap((one, node) => memory(nodeMemoryId(node), one.bytes, node)),
    ...(nodes ?? []).flatMap(({ cpus }, node) => [
      '-numa',
      ['node', `nodeid=${node}`, `memdev=${nodeMemoryId(node)}`, ...cpus.map((cpu) => `cpus=${cpu}`)].join(','),
    ]),
    ...(memorySlots?.modules ?? []).flatMap(({ slot, addr, size }) => {
      const node = nodeOfSlot(slot, nodes?.length ?? 1);
      return [...memory(moduleMemoryId(slot), size, node), ...device({ ...moduleDevice(slot), addr, node })];
    }),
  ];
}
