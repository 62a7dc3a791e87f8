/** Passes the records of changed blocks to a QEMU that starts, and takes them back before it ends. */
import { join } from 'node:path';
import type { ChangeRecords } from '../../../disk/changes/change-records.js';
import type { DiskSpec } from '../../spec/disk.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import { nodeOfDevice } from '../block/disk-switch.js';
import { blockNodes } from '../monitor/block-nodes.js';
import type { QmpClient } from '../monitor/qmp-client.js';
import { existsSync, readFileSync, writeFileSync } from '../../../host/lanes/blocking.js';
import { writeFile } from '../../../host/lanes/files.js';
import { addBitmap, dirtyRanges, nameInQemu, ownBitmaps } from './mark-bitmaps.js';
import { findThreadedDisk, serveLast } from './snapshot-server.js';

/** In the VM's run directory. While it exists, QEMU outlives a power-off of its guest, and the daemon has to end it. */
export const HELD = 'held';
/** The content of that file once the guest has ended. */
const ENDING = 'ending';

export const isHeld = (folder: string): boolean => existsSync(join(folder, HELD));

/** Whether an earlier daemon has paused the guest in order to end its QEMU. */
export const wasEnding = (folder: string): boolean => isHeld(folder) && readFileSync(join(folder, HELD), 'utf8') === ENDING;

export const recordEnding = (folder: string): void => writeFileSync(join(folder, HELD), ENDING);

/** Keeps QEMU, and with it the bitmaps, after the guest powers off. */
export async function holdQemu(monitor: QmpClient, folder: string, { config }: VmSpec): Promise<void> {
  // The operator has chosen what happens at a shutdown or panic, and this action would change both.
  const isCustom = Object.entries(config).some(([key, value]) => key.startsWith('raw.qemu') && /shutdown|panic|crash/.test(value));
  if (isCustom) return;
  if (!isHeld(folder)) await writeFile(join(folder, HELD), '');
  await monitor.run('set-action', { shutdown: 'pause' });
}

const changingDisks = (disks: readonly DiskSpec[]): { readonly device: string; readonly path: string }[] =>
  disks.flatMap(({ device, kind, source }) => (kind === 'disk' && 'path' in source ? [{ device, path: source.path }] : []));

/** For disks that get writes before a bitmap could record them. */
export async function invalidateChanges(records: ChangeRecords, disks: readonly DiskSpec[]): Promise<void> {
  for (const { path } of changingDisks(disks)) await records.invalidate(path);
}

/** Before the guest runs. */
export async function resumeChanges(records: ChangeRecords, monitor: QmpClient, folder: string, spec: VmSpec): Promise<void> {
  for (const { device, path } of changingDisks(spec.disks)) {
    const bitmaps = await records.handOver(path);
    if (bitmaps.length === 0) continue;
    try {
      const node = nodeOfDevice(await blockNodes(monitor), device);
      if (node === undefined || (await findThreadedDisk(monitor, [device])) !== undefined) continue;
      await monitor.run('transaction', { actions: bitmaps.map((bitmap) => addBitmap(node, bitmap)) });
      await holdQemu(monitor, folder, spec);
    } catch (error) {
      // A mark without its bitmap is invalid, so the VM can start.
      records.onProblem(error);
    }
  }
}

/** For a guest that is paused and will not run again in this QEMU. Ends the export that the VM may have. */
export async function saveChanges(records: ChangeRecords, monitor: QmpClient, folder: string): Promise<void> {
  const disks = (await blockNodes(monitor))
    .map((node) => ({ node, bitmaps: ownBitmaps(node, { areRecording: true }) }))
    .filter(({ bitmaps }) => bitmaps.length > 0);
  if (disks.length === 0) return;
  const exports = disks.map(({ node, bitmaps }) => ({ node, name: node['node-name'], bitmaps: bitmaps.map(nameInQemu) }));
  const server = await serveLast(monitor, folder, exports);
  try {
    for (const { node, bitmaps } of disks) await records.takeBack(bitmaps, (bitmap) => dirtyRanges(server, node, bitmap));
  } finally {
    await server.close();
  }
}
