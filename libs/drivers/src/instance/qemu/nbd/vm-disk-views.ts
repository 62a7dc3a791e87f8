import { conflict, Fault } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import { BlockSet } from '../../../disk/changes/block-set.js';
import type { ChangeRecords, MarkChange } from '../../../disk/changes/change-records.js';
import { isOpenIn } from '../../../disk/changes/disk-proof.js';
import { bytesOfDisk } from '../../../disk/disk-file.js';
import type { ByteRange, DiskView } from '../../../disk/disk-view.js';
import type { OpenDiskViews, WantedDisk } from '../../capabilities/disk-views.js';
import type { NbdServer } from '../../capabilities/nbd.js';
import { nodeOfDevice } from '../block/disk-switch.js';
import { type BlockNode, blockNodes } from '../monitor/block-nodes.js';
import { type QmpClient, unlessHung } from '../monitor/qmp-client.js';
import { addBitmap, connectToNode, dirtyRanges, nameInQemu, ownBitmaps, removeBitmap } from './mark-bitmaps.js';
import { type Action, findThreadedDisk, hasStopped, serveNodes, stoppedDuringRead } from './snapshot-server.js';

/** A copy of the bitmap of `since`, as it was at the instant. */
const CHANGED = 'changed';
/** Of `base:allocation`. A hole without it may hold data. */
const STATE_ZERO = 2;
/** QEMU rounds the size of a file up to this. */
const SECTOR_BYTES = 512;
const CLOSE_WAIT_MS = 10_000;

export interface ViewedVm {
  readonly monitor: QmpClient;
  readonly pid: number;
  /** The VM's run directory. */
  readonly folder: string;
}

interface MarkedDisk {
  readonly node: BlockNode;
  readonly since: MarkChange['since'];
  /** The bitmaps to create. */
  readonly added: readonly string[];
}

/** See `DiskViewAccess.open`. */
export async function openDiskViews(
  records: ChangeRecords,
  vm: ViewedVm,
  wanted: readonly WantedDisk[],
): Promise<OpenDiskViews | undefined> {
  const { monitor, folder } = vm;
  const devices = wanted.map(({ device }) => device);
  if ((await findThreadedDisk(monitor, devices)) !== undefined) return undefined;
  const nodes = await blockNodes(monitor);
  const disks: MarkedDisk[] = [];
  for (const disk of wanted) disks.push(await markDisk(records, vm, nodeOfDevice(nodes, disk.device), disk));
  const exports = disks.map(({ node, since }) => ({ node, name: node['node-name'], bitmaps: since ? [nameInQemu(CHANGED)] : [] }));
  const server = await serveNodes(monitor, folder, exports, (backups) => [
    // In this order, a write between two actions would be listed twice, and never be missed.
    ...disks.flatMap(({ node, added }) => added.map((bitmap) => addBitmap(node, bitmap))),
    ...backups,
    ...disks.flatMap(copyChanges),
  ]);
  const close = async (): Promise<void> => {
    try {
      await server.close();
      for (const { node, since } of disks) if (since !== undefined) await removeBitmap(monitor, node, CHANGED);
    } catch (error) {
      if (!hasStopped(monitor)) throw error;
    }
  };
  /** The client sees only a closed connection. The server knows the cause, such as a full disk. */
  const explain = async (error: unknown): Promise<never> => {
    await unlessHung(server.close(), CLOSE_WAIT_MS);
    throw hasStopped(monitor) ? stoppedDuringRead() : error;
  };
  return Undo.run(async (undo) => {
    undo.add('remove the NBD export', () => unlessHung(close(), CLOSE_WAIT_MS));
    const views = await Promise.all(disks.map((disk) => viewOf(server, disk, explain)));
    return { views, close: () => unlessHung(close(), CLOSE_WAIT_MS) };
  });
}

/** Records the new mark, and removes the bitmaps that no mark needs any more. */
async function markDisk(
  records: ChangeRecords,
  { monitor, pid }: ViewedVm,
  node: BlockNode | undefined,
  { device, path, order }: WantedDisk,
): Promise<MarkedDisk> {
  if (node === undefined || !(await isOpenIn(pid, path)))
    throw conflict(`The running instance does not have the volume of disk "${device}". Restart the instance`);
  const bytes = node.image['virtual-size'];
  if (!Number.isSafeInteger(bytes) || bytes < 0 || bytes >= (await bytesOfDisk(path)) + SECTOR_BYTES)
    throw new Fault('internal', `QEMU reports an invalid size for disk "${device}"`);
  const bitmaps = ownBitmaps(node, { areRecording: true });
  const change = order === undefined ? undefined : await records.markInUse(order, { path, bytes, bitmaps });
  const needed = change?.marks.map(({ bitmap }) => bitmap) ?? [];
  for (const bitmap of ownBitmaps(node)) if (!needed.includes(bitmap)) await removeBitmap(monitor, node, bitmap);
  return { node, since: change?.since, added: needed.filter((bitmap) => !bitmaps.includes(bitmap)) };
}

/** The bitmap of `since` keeps recording, because the reader may fail and ask for it again. */
function copyChanges({ node, since }: MarkedDisk): Action[] {
  if (since === undefined) return [];
  const merge = { node: node['node-name'], target: nameInQemu(CHANGED), bitmaps: [nameInQemu(since.bitmap)] };
  return [addBitmap(node, CHANGED, { disabled: true }), { type: 'block-dirty-bitmap-merge', data: merge }];
}

async function viewOf(server: NbdServer, { node, since }: MarkedDisk, explain: (error: unknown) => Promise<never>): Promise<DiskView> {
  const client = await connectToNode(server, node, 'base:allocation');
  const { bytes } = client;
  async function* explained(ranges: AsyncIterable<ByteRange>): AsyncGenerator<ByteRange> {
    try {
      yield* ranges;
    } catch (error) {
      await explain(error);
    }
  }
  async function* changed(): AsyncGenerator<ByteRange> {
    const blocks = await BlockSet.unpack(bytes, since?.carried);
    for await (const range of explained(dirtyRanges(server, node, CHANGED))) blocks.add(range);
    yield* blocks.ranges();
  }
  return {
    bytes,
    changed: since === undefined ? undefined : changed,
    data: () => explained(client.ranges((flags) => (flags & STATE_ZERO) === 0)),
    read: (at, length, into) => client.read(at, length, into).catch(explain),
  };
}
