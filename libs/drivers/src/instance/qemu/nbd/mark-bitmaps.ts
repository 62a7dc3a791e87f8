/** The dirty bitmaps behind the marks of `ChangeRecords`. */
import { messageOf } from '@incus/base/fault.js';
import { blockBytesFor } from '../../../disk/changes/block-set.js';
import type { ByteRange } from '../../../disk/disk-view.js';
import { NbdClient } from '../../../disk/nbd/nbd-client.js';
import type { NbdServer } from '../../capabilities/nbd.js';
import { type BlockNode, OWN_BITMAP_PREFIX } from '../monitor/block-nodes.js';
import type { QmpClient } from '../monitor/qmp-client.js';
import type { Action } from './snapshot-server.js';

const STATE_DIRTY = 1;

export const nameInQemu = (bitmap: string): string => `${OWN_BITMAP_PREFIX}${bitmap}`;

/** @param areRecording Leaves out those that miss writes. */
export const ownBitmaps = (node: BlockNode, { areRecording = false } = {}): string[] =>
  (node['dirty-bitmaps'] ?? []).flatMap(({ name, recording }) =>
    name?.startsWith(OWN_BITMAP_PREFIX) === true && (recording || !areRecording) ? [name.slice(OWN_BITMAP_PREFIX.length)] : [],
  );

export const addBitmap = (node: BlockNode, bitmap: string, { disabled = false } = {}): Action => ({
  type: 'block-dirty-bitmap-add',
  data: { node: node['node-name'], name: nameInQemu(bitmap), granularity: blockBytesFor(node.image['virtual-size']), disabled },
});

/** Safe to repeat. */
export async function removeBitmap(monitor: QmpClient, node: BlockNode, bitmap: string): Promise<void> {
  await monitor.run('block-dirty-bitmap-remove', { node: node['node-name'], name: nameInQemu(bitmap) }).catch((error: unknown) => {
    if (!messageOf(error).includes('not found')) throw error;
  });
}

/** @param server Exports the node under its own name, with this bitmap. */
export async function* dirtyRanges(server: NbdServer, node: BlockNode, bitmap: string): AsyncGenerator<ByteRange> {
  const client = await connectToNode(server, node, `qemu:dirty-bitmap:${nameInQemu(bitmap)}`);
  try {
    yield* client.ranges((flags) => (flags & STATE_DIRTY) !== 0);
  } finally {
    client.close();
  }
}

export const connectToNode = async (server: NbdServer, node: BlockNode, context: string): Promise<NbdClient> =>
  NbdClient.open(await server.connect({ reusesBuffer: true }), { name: node['node-name'], context, bytes: node.image['virtual-size'] });
