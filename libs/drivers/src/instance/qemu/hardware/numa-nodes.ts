/** The NUMA nodes that a guest sees when its CPUs are pinned to several nodes of the host, and the binding of their memory. */
import type { Pin } from './cpu-placement.js';
import type { QemuObject } from '../guest-agents.js';
import type { QemuHost } from '../host/qemu-host.js';
import type { QmpClient } from '../monitor/qmp-client.js';

export interface GuestNode {
  readonly bytes: number;
  /** QEMU's indexes of the vCPUs. */
  readonly cpus: readonly number[];
}

const MIB = 2 ** 20;
const GIB = 2 ** 30;

/**
 * What an emulated guest gets on top. While a guest moves, QEMU before 9.0 misses some of what it writes, unless its memory ends between
 * two multiples of 64 pages: after the move the guest's kernel had old pages among new ones, and crashed. With KVM nothing is missed.
 */
export const UNEVEN_BYTES = 8 * 1024;

/** The id of a node's memory. Those after the first differ from any `mem1` that `raw.qemu.conf` adds. */
export const nodeMemoryId = (node: number): string => (node === 0 ? 'mem0' : `qemu_mem${node}`);

/** One node for each node of the host that has a pin, with equal shares of the memory. Undefined when there is only one. */
export function guestNodesFor(
  pins: readonly Pin[],
  { bytes, hasHugePages }: { readonly bytes: number; readonly hasHugePages: boolean },
  { accelerator }: Pick<QemuHost, 'accelerator'>,
): GuestNode[] | undefined {
  const hostNodes = [...new Set(pins.map(({ node }) => node))];
  if (hostNodes.length < 2) return undefined;
  const share = bytes / hostNodes.length;
  // Whole huge pages, of either size.
  const step = hasHugePages && share >= GIB && bytes % GIB === 0 ? GIB : 2 * MIB;
  const each = Math.floor(share / step) * step + (accelerator === 'kvm' || hasHugePages ? 0 : UNEVEN_BYTES);
  const rest = Math.ceil(bytes / MIB) * MIB - Math.floor(share / step) * step * hostNodes.length;
  return hostNodes.map((hostNode, index) => ({
    bytes: each + (index === 0 ? rest : 0),
    cpus: pins.flatMap(({ node }, cpu) => (node === hostNode ? [cpu] : [])),
  }));
}

/** The properties of a memory object that keep it on these nodes of the host. */
export const boundTo = (hostNodes: readonly number[] = []): QemuObject =>
  hostNodes.length === 0 ? {} : { policy: 'bind', 'host-nodes': hostNodes };

/** Memory modules go to the guest's nodes in turn. */
export const nodeOfSlot = (slot: number, nodeCount: number): number => slot % nodeCount;

interface Backend {
  readonly id?: string;
  readonly size: number;
  readonly policy: string;
  readonly 'host-nodes': readonly number[];
}

/** The memory that a running VM booted with, by node. */
async function bootMemory(monitor: QmpClient): Promise<Backend[]> {
  const all = await monitor.run<readonly Backend[]>('query-memdev');
  return all.flatMap((_backend, node) => all.filter(({ id }) => id === nodeMemoryId(node)));
}

/** Of a running VM. Undefined when it has only one. */
export async function presentNodes(monitor: QmpClient): Promise<GuestNode[] | undefined> {
  const backends = await bootMemory(monitor);
  if (backends.length < 2) return undefined;
  // QEMU lists the last place first, and the empty ones too.
  const places = (
    await monitor.run<readonly { readonly props: { readonly 'node-id'?: number } }[]>('query-hotpluggable-cpus')
  ).toReversed();
  return backends.map(({ size }, node) => ({
    bytes: size,
    cpus: places.flatMap(({ props }, cpu) => (props['node-id'] === node ? [cpu] : [])),
  }));
}

/** For a module that is added to a running VM: the guest's node, and the binding that the memory of that node has. */
export async function placeOfModule(monitor: QmpClient, slot: number): Promise<{ readonly node: number; readonly binding: QemuObject }> {
  const backends = await bootMemory(monitor);
  const node = nodeOfSlot(slot, Math.max(1, backends.length));
  const backend = backends[node];
  return { node, binding: backend?.policy === 'bind' ? boundTo(backend['host-nodes']) : {} };
}
