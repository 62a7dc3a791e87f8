import { isFalse, isTrue } from '@incus/api/values/go-text.js';
import { parseMemoryLimit } from '@incus/api/instances/instance-limits.js';
import { parseByteSize } from '@incus/api/values/units.js';
import { VM_MEMORY_MIN } from '@incus/api/instances/usable-sizes.js';
import { Fault, invalid } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import type { MemoryShortfall } from '../../guest-reports.js';
import type { QemuObject } from '../guest-agents.js';
import { placeOfModule } from './numa-nodes.js';
import type { QemuHost } from '../host/qemu-host.js';
import type { QmpClient } from '../monitor/qmp-client.js';

/** Memory of a running guest shrinks by its balloon, and grows by modules that are plugged in. Modules stay until QEMU ends. */

const MIB = 2 ** 20;

/** Memory of a VM without `limits.memory`. */
export const DEFAULT_MEMORY = '1GiB';

/** Linux takes new memory in blocks of this size, and of up to the larger one where it booted with 64 GiB or more. */
const blockBytesFor = (bootBytes: number): number => (bootBytes < 60 * 1024 * MIB ? 128 * MIB : 2048 * MIB);

/** Linux sets 64 MiB aside as soon as it sees slots, which smaller guests would miss. */
const SLOTS_FROM_BYTES = 1024 * MIB;

export const MEMORY_SLOTS = 8;

export interface MemoryModule {
  readonly slot: number;
  readonly addr: number;
  readonly size: number;
}

/** The room for more memory. */
export interface MemorySlots {
  /** What all modules together may hold. */
  readonly roomBytes: number;
  readonly modules: readonly MemoryModule[];
}

export const memoryOf = ({ config }: Pick<VmSpec, 'config'>, { memoryBytes }: Pick<QemuHost, 'memoryBytes'>): number =>
  parseMemoryLimit(config['limits.memory'] || DEFAULT_MEMORY, memoryBytes) ?? 0;

/** For a VM that boots, by `limits.memory.hotplug`. @returns Undefined: its memory cannot grow. @throws Fault `invalid` */
export function slotsFor(spec: Pick<VmSpec, 'config'>, host: Pick<QemuHost, 'memoryBytes' | 'addressBits'>): MemorySlots | undefined {
  const { 'limits.memory.hotplug': limit = '', 'image.os': system = '' } = spec.config;
  const bytes = memoryOf(spec, host);
  if (limit === '' ? bytes < SLOTS_FROM_BYTES || /bsd/i.test(system) || hasRawMemory(spec) : isFalse(limit)) return undefined;
  const isSize = limit !== '' && !isTrue(limit);
  // Devices need addresses, too.
  const most = isSize ? parseByteSize(limit) : Math.min(host.memoryBytes, 2 ** (host.addressBits - 2));
  if (isSize && most < bytes) throw invalid('limits.memory.hotplug must be at least limits.memory');
  return most > bytes ? { roomBytes: roundUp(most - bytes, blockBytesFor(bytes)), modules: [] } : undefined;
}

/** The operator arranges the memory. */
export const hasRawMemory = ({ config }: Pick<VmSpec, 'config'>): boolean =>
  /\[(memory|numa)\b/.test(config['raw.qemu.conf'] ?? '') || /(^|\s)-(m|numa)\s/.test(config['raw.qemu'] ?? '');

const roundUp = (bytes: number, step: number): number => Math.ceil(bytes / step) * step;

/** Shared, so that programs beside QEMU can serve devices of the guest. */
export function memoryObject({ config }: Pick<VmSpec, 'config'>, id: string, size: number): QemuObject {
  const hugePages = isTrue(config['limits.memory.hugepages']) ? { hugetlb: true, prealloc: true } : {};
  return { 'qom-type': 'memory-backend-memfd', id, size, share: true, ...hugePages };
}

/** Of the memory behind a module. */
export const moduleMemoryId = (slot: number): string => `qemu_dimm${slot}-memory`;

export const moduleDevice = (slot: number): QemuObject => ({
  driver: 'pc-dimm',
  id: `qemu_dimm${slot}`,
  memdev: moduleMemoryId(slot),
  slot,
});

/** What a running VM has. */
export async function presentMemory(monitor: QmpClient): Promise<{ readonly bootBytes: number; readonly slots: MemorySlots | undefined }> {
  const [{ size, 'max-size': most = size }, devices] = await Promise.all([
    monitor.run<{ readonly size: number; readonly 'max-size'?: number }>('qom-get', { path: '/machine', property: 'memory' }),
    monitor.run<readonly { readonly data: MemoryModule & { readonly id?: string } }[]>('query-memory-devices'),
  ]);
  const modules = devices
    .filter(({ data }) => data.id === moduleDevice(data.slot)['id'])
    .map(({ data }) => ({ slot: data.slot, addr: data.addr, size: data.size }));
  return { bootBytes: size, slots: most > size ? { roomBytes: most - size, modules } : undefined };
}

/** Gives a running guest the memory that `limits.memory` says. @throws Fault `invalid` for more than it has room for */
export async function setMemory(monitor: QmpClient, spec: Pick<VmSpec, 'config'>, host: Pick<QemuHost, 'memoryBytes'>): Promise<void> {
  requireEnoughMemory(spec, host);
  const bytes = memoryOf(spec, host);
  const { bootBytes, slots: { roomBytes, modules } = { roomBytes: 0, modules: [] } } = await presentMemory(monitor);
  const plugged = modules.reduce((sum, { size }) => sum + size, 0);
  if (isTrue(spec.config['limits.memory.hugepages']) && bytes <= bootBytes - MIB)
    throw invalid('A VM with limits.memory.hugepages cannot release memory while it runs: stop it first');
  if (bytes > bootBytes + plugged) {
    const most = Math.floor((bootBytes + (modules.length < MEMORY_SLOTS ? roomBytes : plugged)) / MIB);
    if (bytes > most * MIB)
      throw invalid(`The VM can have at most ${most}MiB of memory while it runs: stop it first. See limits.memory.hotplug`);
    await addModule(monitor, spec, modules.length, roundUp(bytes - bootBytes - plugged, blockBytesFor(bootBytes)));
  }
  await monitor.run('balloon', { value: bytes });
}

/** For percentages, which depend on the host, and for values that an earlier version stored. @throws Fault `invalid` */
export function requireEnoughMemory(spec: Pick<VmSpec, 'config'>, host: Pick<QemuHost, 'memoryBytes'>): void {
  const bytes = memoryOf(spec, host);
  if (bytes >= VM_MEMORY_MIN || hasRawMemory(spec)) return;
  throw invalid(
    `limits.memory "${spec.config['limits.memory']}" is ${bytes} bytes, and a VM needs at least ${VM_MEMORY_MIN / MIB}MiB. Set a size with a unit, such as 2GiB`,
  );
}

/** As in Incus, a balloon within 1 % of its size has reached it. */
export async function unreleasedMemory(
  monitor: QmpClient,
  spec: Pick<VmSpec, 'config'>,
  host: Pick<QemuHost, 'memoryBytes'>,
): Promise<MemoryShortfall | undefined> {
  if (hasRawMemory(spec)) return undefined;
  const wantedBytes = memoryOf(spec, host);
  const { actual: actualBytes } = await monitor.look<{ readonly actual: number }>('query-balloon');
  return actualBytes - wantedBytes > Math.max(wantedBytes / 100, 2 * MIB) ? { wantedBytes, actualBytes } : undefined;
}

async function addModule(monitor: QmpClient, spec: Pick<VmSpec, 'config'>, slot: number, size: number): Promise<void> {
  const id = moduleMemoryId(slot);
  const remove = async (): Promise<void> => void (await monitor.run('object-del', { id }));
  // A daemon that died between the two steps has left the first.
  const objects = await monitor.run<readonly { readonly id?: string }[]>('query-memdev');
  if (objects.some((object) => object.id === id)) await remove();
  const { node, binding } = await placeOfModule(monitor, slot);
  await Undo.run(async (undo) => {
    await monitor.run('object-add', { ...memoryObject(spec, id, size), ...binding });
    undo.add('release the memory', remove);
    await monitor.run('device_add', { ...moduleDevice(slot), node }).catch((cause: Error) => {
      throw new Fault('invalid', `The VM takes no more memory while it runs: stop it first. ${cause.message}`, {}, { cause });
    });
  });
}
