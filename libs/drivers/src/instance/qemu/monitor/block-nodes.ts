import { Fault } from '@incus/base/fault.js';
import type { StorageVolumeBitmap } from '@incus/api/instances/bitmap.js';
import type { QmpClient } from './qmp-client.js';

export interface BlockNode {
  readonly 'node-name': string;
  readonly ro: boolean;
  readonly image: { readonly 'virtual-size': number };
  readonly 'dirty-bitmaps'?: readonly (Omit<StorageVolumeBitmap, 'name' | 'inconsistent'> & Partial<StorageVolumeBitmap>)[];
}

export const blockNodes = (monitor: QmpClient): Promise<readonly BlockNode[]> => monitor.run('query-named-block-nodes', { flat: true });

export const nodeNames = async (monitor: QmpClient): Promise<readonly string[]> =>
  (await blockNodes(monitor)).map((node) => node['node-name']);

/** The size of a block node as QEMU has it. @throws Fault for an unknown node */
export async function bytesOfNode(monitor: QmpClient, name: string): Promise<number> {
  const node = (await blockNodes(monitor)).find((one) => one['node-name'] === name);
  if (node === undefined) throw new Fault('internal', `QEMU has no block node "${name}"`);
  return node.image['virtual-size'];
}

/** Of the bitmaps for backups and replication. The names of users' bitmaps have no slash. */
export const OWN_BITMAP_PREFIX = 'incus/';

/** The bitmaps of users. Those without a name belong to QEMU's own jobs. */
export const bitmapsOf = (node: BlockNode): StorageVolumeBitmap[] =>
  (node['dirty-bitmaps'] ?? []).flatMap(({ name, count, granularity, recording, busy, persistent, inconsistent = false }) =>
    name === undefined || name.startsWith(OWN_BITMAP_PREFIX)
      ? []
      : [{ name, count, granularity, recording, busy, persistent, inconsistent }],
  );
