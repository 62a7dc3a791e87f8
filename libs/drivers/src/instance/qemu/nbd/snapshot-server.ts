/**
 * Point-in-time exports of a running VM, by image fleecing: before the guest overwrites a block, QEMU copies the old content to
 * an overlay on top of the disk, and clients read the overlay. The guest's writes go to its disk as always, so nothing is merged later.
 */
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { conflict, Fault, invalid, messageOf } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import { runOk } from '../../../host/programs/process.js';
import { connectToSocket } from '../../../host/sockets/unix-connection.js';
import type { NbdExport, NbdServer } from '../../capabilities/nbd.js';
import { blockJobs } from '../monitor/block-jobs.js';
import { closeFiles, fileSetsOf, nodeOfDevice } from '../block/disk-switch.js';
import { IO_THREAD_PREFIX, ioThreadId } from '../devices/qemu-disks.js';
import type { QmpClient } from '../monitor/qmp-client.js';
import { bitmapsOf, type BlockNode, blockNodes } from '../monitor/block-nodes.js';
import { existsSync } from '../../../host/lanes/blocking.js';
import { open, rm, statfs, writeFile } from '../../../host/lanes/files.js';
import { startNbdServer } from './nbd-listener.js';

/** Of overlays, jobs, exports and file sets, so that a later daemon finds them. */
const PREFIX = 'export_';
/** In the VM's run directory. It is created first and removed last: while it exists, there is something to clean up. */
const MARKER = 'export';
const SOCKET = 'qemu_nbd';
const OVERLAY = 'export.qcow2';
/** A new QEMU must not find those of an earlier one. */
export const NBD_FILES = [MARKER, SOCKET];

/** A full file system would fail the guest's writes and the database, so the export ends when less than this is free. */
const RESERVE_MIB = 512;
const SPACE_POLL_MS = 100;
const JOB_POLL_MS = 5;
const UNCLOSED_MAX = 128;

/** One step of a QMP transaction. */
export interface Action {
  readonly type: string;
  readonly data: Readonly<Record<string, unknown>>;
}

export interface NodeExport {
  readonly node: BlockNode;
  readonly name: string;
  readonly bitmaps: readonly string[];
}

/** The latest export of each QEMU. */
const servers = new WeakMap<QmpClient, Promise<NbdServer>>();
/** QEMUs whose guests have ended. */
const stopping = new WeakSet<QmpClient>();

export const hasStopped = (monitor: QmpClient): boolean => monitor.isClosed || stopping.has(monitor);
export const stoppedDuringRead = (): Fault => conflict('The instance stopped while its disks were being read');

/** @param folder The VM's run directory, which also holds the overlays. */
export async function serveSnapshot(monitor: QmpClient, folder: string, exports: readonly NbdExport[]): Promise<NbdServer> {
  const devices = exports.map(({ device }) => device);
  const threaded = await findThreadedDisk(monitor, devices);
  if (threaded !== undefined)
    throw invalid(`Disk "${threaded}" cannot be exported: NBD with I/O threads needs QEMU 9.0. Unset io.threads, or stop the instance`);
  const nodes = await blockNodes(monitor);
  const disks = exports.flatMap(({ device, name }) => {
    const node = nodeOfDevice(nodes, device);
    return node === undefined ? [] : [{ node, name, bitmaps: bitmapsOf(node).map((bitmap) => bitmap.name) }];
  });
  if (disks.length === 0) throw invalid('The running instance does not have this disk');
  return serveNodes(monitor, folder, disks, (backups) => backups);
}

/** As {@link serveSnapshot}. @param arrange Adds actions to the transaction that fixes the point in time. */
export async function serveNodes(
  monitor: QmpClient,
  folder: string,
  exports: readonly NodeExport[],
  arrange: (backups: readonly Action[]) => readonly Action[],
): Promise<NbdServer> {
  if (hasStopped(monitor)) throw stoppedDuringRead();
  const add = async (): Promise<void> => {
    await requireSpace(folder);
    await requireFilesClosed(monitor);
    const changing = [...exports.entries()].filter(([, { node }]) => !node.ro).map(([index, { node }]) => ({ node, id: idOf(index) }));
    for (const { node, id } of changing) await addOverlay(monitor, join(folder, OVERLAY), node, id);
    const jobs = changing.map(({ node, id }) => ({ 'job-id': id, device: node['node-name'], target: id, sync: 'none' }));
    await monitor.run('transaction', { actions: arrange(jobs.map((data) => ({ type: 'blockdev-backup', data }))) });
    await addExports(monitor, exports, ({ ro }) => !ro);
    // The nodes have their own descriptors. QEMU would not close these later if the guest were paused then.
    await closeFiles(monitor, PREFIX);
  };
  const server = serve(monitor, folder, add, (closing) => watchSpace(folder, closing));
  servers.set(monitor, server);
  return server;
}

/** Exports the disks of a guest that has ended, which need no overlays. Ends the current export, and refuses later ones. */
export function serveLast(monitor: QmpClient, folder: string, exports: readonly NodeExport[]): Promise<NbdServer> {
  stopping.add(monitor);
  const add = (): Promise<void> => addExports(monitor, exports, () => false);
  return serve(monitor, folder, add, (closing) => closing);
}

/** @param watch Lasts until the server is closed, or throws to end it early. */
async function serve(
  monitor: QmpClient,
  folder: string,
  add: () => Promise<void>,
  watch: (closing: Promise<void>) => Promise<void>,
): Promise<NbdServer> {
  // The owner of the previous export reports its errors.
  await Promise.allSettled([servers.get(monitor)?.then((previous) => previous.close())]);
  await endSnapshot(monitor, folder);
  await ensureServer(monitor, folder);
  await Undo.run(async (undo) => {
    undo.add('remove the NBD export', () => endSnapshot(monitor, folder));
    await writeFile(join(folder, MARKER), '');
    await add();
  });
  let close = (): void => undefined;
  let isOver = false;
  const connections = new Set<Socket>();
  const run = async (): Promise<void> => {
    try {
      await watch(new Promise<void>((resolve) => (close = resolve)));
    } finally {
      isOver = true;
      for (const connection of connections) connection.destroy();
      await endSnapshot(monitor, folder);
    }
  };
  const ended = run().catch((error: unknown) => {
    // The end of QEMU leaves nothing to clean up.
    if (!monitor.isClosed) throw error;
  });
  ended.catch(() => undefined); // reported by close()
  return {
    async connect(options) {
      const connection = await connectToSocket(folder, SOCKET, options);
      // The client could otherwise reach a later export.
      if (isOver) {
        connection.destroy();
        throw conflict('The NBD export has ended');
      }
      connections.add(connection);
      return connection.once('close', () => connections.delete(connection));
    },
    close: () => {
      close();
      return ended;
    },
  };
}

/**
 * The server stays for the life of the process, without exports between sessions: QEMU 7.2 and its guest hang for ever if the server
 * is stopped during a client's handshake.
 */
async function ensureServer(monitor: QmpClient, folder: string): Promise<void> {
  if (existsSync(join(folder, SOCKET))) return;
  // A daemon that died during the start may have left one that no client can reach.
  await monitor.run('nbd-server-stop').catch((error: unknown) => {
    if (!messageOf(error).includes('NBD server not running')) throw error;
  });
  await startNbdServer(monitor, folder, SOCKET);
}

/**
 * QEMU 7.2 aborts when a client disconnects from a disk that an I/O thread serves. Its NBD server is thread-safe from 9.0.
 * @returns A device that cannot be exported for that reason.
 */
export async function findThreadedDisk(monitor: QmpClient, devices: readonly string[]): Promise<string | undefined> {
  const { qemu } = await monitor.run<{ readonly qemu: { readonly major: number } }>('query-version');
  if (qemu.major >= 9) return undefined;
  const threads = await monitor.run<readonly { readonly id: string }[]>('query-iothreads');
  // A thread from raw.qemu may serve any disk.
  return devices.find((device) => threads.some(({ id }) => id === ioThreadId(device) || !id.startsWith(IO_THREAD_PREFIX)));
}

async function requireSpace(folder: string): Promise<void> {
  const { bavail, bsize } = await statfs(folder);
  if (bavail * bsize < RESERVE_MIB * 1024 ** 2)
    throw new Fault(
      'unavailable',
      `An NBD export of a running instance needs ${RESERVE_MIB} MiB of free space in the server's data directory`,
    );
}

/** Older QEMUs close the files of overlays only while the guest runs. Replication of a paused VM would use up their descriptors. */
async function requireFilesClosed(monitor: QmpClient): Promise<void> {
  await closeFiles(monitor, PREFIX);
  if ((await fileSetsOf(monitor, PREFIX)).length >= UNCLOSED_MAX)
    throw new Fault('unavailable', 'This QEMU cannot export the disks of a paused instance again. Resume or stop the instance');
}

async function watchSpace(folder: string, until: Promise<void>): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  const full = new Promise<never>((_resolve, reject) => {
    timer = setInterval(() => void requireSpace(folder).catch(reject), SPACE_POLL_MS);
  });
  await Promise.race([until, full]).finally(() => clearInterval(timer));
}

const idOf = (index: number): string => `${PREFIX}${index}`;

async function addExports(monitor: QmpClient, exports: readonly NodeExport[], hasOverlay: (node: BlockNode) => boolean): Promise<void> {
  for (const [index, { node, name, bitmaps }] of exports.entries())
    await monitor.run('block-export-add', {
      type: 'nbd',
      id: idOf(index),
      'node-name': hasOverlay(node) ? idOf(index) : node['node-name'],
      name,
      writable: false,
      bitmaps: bitmaps.map((bitmap) => ({ node: node['node-name'], name: bitmap })),
    });
}

/** The file has no name afterwards: its space is freed with its node, or with QEMU. */
async function addOverlay(monitor: QmpClient, path: string, disk: BlockNode, id: string): Promise<void> {
  await writeFile(path, '', { mode: 0o600 });
  const confinement = { user: 'root', writes: [path] } as const;
  await runOk(['qemu-img', 'create', '-q', '-f', 'qcow2', '--', path, `${disk.image['virtual-size']}`], { confinement });
  const file = await open(path, 'r+');
  try {
    await rm(path);
    const { 'fdset-id': set } = await file.lend((fd) => monitor.runWith<{ readonly 'fdset-id': number }>(fd, 'add-fd', { opaque: PREFIX }));
    await monitor.run('blockdev-add', {
      ...{ driver: 'qcow2', 'node-name': id, backing: disk['node-name'], cache: { 'no-flush': true } },
      file: { driver: 'file', filename: `/dev/fdset/${set}`, locking: 'off' },
    });
  } finally {
    await file.close();
  }
}

export const isExported = (folder: string): boolean => existsSync(join(folder, MARKER));

/** Removes an export, even an incomplete one or that of an earlier daemon. Does nothing without an export. */
export async function endSnapshot(monitor: QmpClient, folder: string): Promise<void> {
  if (!isExported(folder)) return;
  const exports = async (): Promise<string[]> =>
    (await monitor.run<readonly { readonly id: string }[]>('query-block-exports'))
      .map(({ id }) => id)
      .filter((id) => id.startsWith(PREFIX));
  for (const id of await exports()) await monitor.run('block-export-del', { id, mode: 'hard' });
  while ((await exports()).length > 0) await pause(JOB_POLL_MS);
  for (const { device } of await blockJobs(monitor, PREFIX)) await monitor.run('block-job-cancel', { device, force: true });
  while ((await blockJobs(monitor, PREFIX)).length > 0) await pause(JOB_POLL_MS);
  for (const { 'node-name': name } of await blockNodes(monitor))
    if (name.startsWith(PREFIX)) await monitor.run('blockdev-del', { 'node-name': name });
  await closeFiles(monitor, PREFIX);
  for (const name of [OVERLAY, MARKER]) await rm(join(folder, name), { force: true });
}

/** QEMU gives up its disks when it saves a VM, which it cannot do under an export. @throws Fault `conflict` */
export function refuseWhileExported(folder: string): void {
  if (isExported(folder)) throw conflict('The state of the instance cannot be saved while an NBD client is connected');
}
