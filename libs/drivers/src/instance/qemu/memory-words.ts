import { isTrue } from '@incus/api/go-text.js';
import type { CpuPlan } from './cpu-words.js';
import { MEMORY_SLOTS, memoryObject, type MemorySlots, moduleDevice, moduleMemoryId } from './machine-memory.js';
import { device, json, listed, type Words } from './qemu-options.js';

/** The part of a VM's plan that decides its memory. */
export interface MemoryPlan extends CpuPlan {
  readonly memoryBytes: number;
  readonly memorySlots: MemorySlots | undefined;
  /** Defined for a VM that resumes from saved state or a live migration. */
  readonly layout: object | undefined;
}

/**
 * What an emulated guest gets on top. While a guest moves, QEMU before 9.0 misses some of what it writes, unless its memory ends between
 * two multiples of 64 pages: after the move the guest's kernel had old pages among new ones, and crashed. With KVM nothing is missed.
 */
const UNEVEN_BYTES = 8 * 1024;

/** The properties of `-machine` that concern memory. */
export const machineMemory = (_plan: MemoryPlan): Readonly<Record<string, string>> => ({ 'memory-backend': 'mem0' });

/** In bytes. */
function memorySize({ spec, accelerator, layout, memoryBytes }: MemoryPlan): number {
  if (layout !== undefined) return memoryBytes;
  const isEven = accelerator === 'kvm' || isTrue(spec.config['limits.memory.hugepages']);
  return Math.ceil(memoryBytes / 2 ** 20) * 2 ** 20 + (isEven ? 0 : UNEVEN_BYTES);
}

/** QEMU's options for the memory of a VM. Pure. */
export function memoryWords(plan: MemoryPlan): Words {
  const { spec, memorySlots } = plan;
  const bytes = memorySize(plan);
  const room = memorySlots === undefined ? {} : { slots: MEMORY_SLOTS, maxmem: `${(bytes + memorySlots.roomBytes) / 1024}K` };
  return [
    ...listed('-m', '', { size: `${bytes / 1024}K`, ...room }),
    ...json('-object', memoryObject(spec, 'mem0', bytes)),
    ...(memorySlots?.modules ?? []).flatMap(({ slot, addr, size }) => [
      ...json('-object', memoryObject(spec, moduleMemoryId(slot), size)),
      ...device({ ...moduleDevice(slot), addr }),
    ]),
  ];
}
