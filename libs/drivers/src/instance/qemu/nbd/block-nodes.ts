import type { StorageVolumeBitmap } from '@incus/api/instances/bitmap.js';
import { nodeAmong } from '../block/disk-switch.js';
import { nodeName } from '../options/qemu-names.js';
import type { QmpClient } from '../monitor/qmp-client.js';

export interface BlockNode {
  readonly 'node-name': string;
  readonly ro: boolean;
  readonly image: { readonly 'virtual-size': number };
  readonly 'dirty-bitmaps'?: readonly (Omit<StorageVolumeBitmap, 'name' | 'inconsistent'> & Partial<StorageVolumeBitmap>)[];
}

export const blockNodes = (monitor: QmpClient): Promise<readonly BlockNode[]> => monitor.run('query-named-block-nodes', { flat: true });

/** @returns Undefined for a device that is not a disk of the VM. */
export function nodeOfDevice(nodes: readonly BlockNode[], device: string): BlockNode | undefined {
  const names = nodes.map((node) => node['node-name']);
  return nodes[names.indexOf(nodeAmong(names, nodeName(device)))];
}

/** Bitmaps without a name belong to QEMU's own jobs. */
export const bitmapsOf = (node: BlockNode): StorageVolumeBitmap[] =>
  (node['dirty-bitmaps'] ?? []).flatMap(({ name, count, granularity, recording, busy, persistent, inconsistent = false }) =>
    name === undefined ? [] : [{ name, count, granularity, recording, busy, persistent, inconsistent }],
  );
