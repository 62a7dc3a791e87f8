import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type Server } from 'node:net';
import type { Duplex } from 'node:stream';
import { setTimeout as pause } from 'node:timers/promises';
import { Fault, invalid } from '@incus/base/fault.js';
import { credentialsOfPeer } from '../../../host/sockets/peer-credentials.js';
import { untilReadable } from '../../../host/files/stream-bytes.js';
import { bytesOfDisk } from '../../../disk/disk-file.js';
import type { DiskSpec } from '../../spec/disk.js';
import type { LiveConnect, LiveOrder } from '../../capabilities/live-migration.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import { bytesOfNode, nodeNames } from '../monitor/block-nodes.js';
import { blockJobs, findBlockJob, mirrorUntilReady } from '../monitor/block-jobs.js';
import { currentNode } from '../block/disk-switch.js';
import { MirrorTarget } from '../block/mirror-target.js';
import { nodeName } from '../options/qemu-names.js';
import type { QmpClient } from '../monitor/qmp-client.js';
import { flushDisks } from '../devices/ready-disk.js';

/**
 * The disks of a running VM are copied by QEMU's mirror, which writes to a {@link MirrorTarget} by NBD. The daemons carry that
 * connection: QEMU does not use the network.
 */

/** The name of the connection that carries a disk. */
export const diskConnection = (device: string): string => `disk/${device}`;

/** The prefix of QEMU's job and of its block node at the target, by which a later daemon finds them. */
const PREFIX = 'move_';
const mirrorOf = (device: string): string => `${PREFIX}${nodeName(device)}`.slice(0, 31);

/** Longest abstract name of a socket. QEMU and Node agree only on names that fill the room the kernel has for them. */
const ABSTRACT_NAME_BYTES = 107;
const LOOK_MS = 5;

/** The source's side of a disk migration. */
export class DiskMirrors {
  private readonly devices: string[] = [];

  /** @param processId QEMU's pid: no other process may connect to its sockets. */
  constructor(
    private readonly monitor: QmpClient,
    private readonly processId: number,
  ) {}

  /** Resolves when the target has the disks. From then on it gets every change with the guest's own write. */
  async begin(spec: VmSpec, connect: LiveConnect, order: LiveOrder): Promise<void> {
    for (const device of order.disks) await this.beginOne(device, connect, order);
    // QEMU flushes them, too, while the guest is paused: then little is left to do.
    await flushDisks(spec, order.disks);
  }

  private async beginOne(device: string, connect: LiveConnect, order: Pick<LiveOrder, 'signal' | 'onProgress'>): Promise<void> {
    const connection = await connect(diskConnection(device));
    // QEMU blocks, and the guest with it, until the target greets.
    await untilReadable(connection);
    if (connection.readableLength === 0) throw new Fault('internal', 'The connection to the target ended');
    await this.mirror(device, (socket) => joinStreams(socket, connection), order);
  }

  /** Resolves when the copy of one disk is complete. @param serve Gets QEMU's NBD connection. */
  async mirror(device: string, serve: (socket: Duplex) => void, order: Pick<LiveOrder, 'signal' | 'onProgress'>): Promise<void> {
    const source = await currentNode(this.monitor, nodeName(device));
    const size = await bytesOfNode(this.monitor, source);
    const { path, taken } = await this.listen(serve);
    const node = mirrorOf(device);
    this.devices.push(device);
    try {
      await this.monitor.run('blockdev-add', {
        // QEMU mirrors only to a target of the same size, and the target's pool may have rounded it up.
        ...{ driver: 'raw', 'node-name': node, size, discard: 'unmap' },
        // A source device has no holes that QEMU can see: its zeros would be sent byte by byte.
        'detect-zeroes': 'unmap',
        // The target flushes itself: the guest is paused when QEMU would ask for it.
        cache: { 'no-flush': true },
        file: { driver: 'nbd', export: nodeName(device), server: { type: 'unix', path, abstract: true }, cache: { 'no-flush': true } },
      });
    } finally {
      taken.close();
    }
    const mirror = { 'job-id': node, device: source, target: node, sync: 'full' };
    await mirrorUntilReady(this.monitor, mirror, order, { what: 'transfer', reason: 'the connection to the target ended' });
  }

  /** The guest is paused: the target's disks are complete. @throws Fault when one is not */
  async finish(): Promise<void> {
    await Promise.all(this.devices.map((device) => this.endJob(mirrorOf(device))));
  }

  /** Connects a socket that only this QEMU can use with the target. */
  private async listen(serve: (socket: Duplex) => void): Promise<{ readonly path: string; readonly taken: Server }> {
    const path = randomBytes(ABSTRACT_NAME_BYTES).toString('hex').slice(0, ABSTRACT_NAME_BYTES);
    const taken = createServer((socket) => {
      if (credentialsOfPeer(socket)?.pid !== this.processId) return void socket.destroy();
      socket.on('error', () => socket.destroy());
      serve(socket);
    });
    taken.listen(`\0${path}`);
    await once(taken, 'listening');
    return { path, taken };
  }

  private async endJob(id: string): Promise<void> {
    let stopListening = (): void => undefined;
    const ended = new Promise<string>((resolve) => {
      stopListening = this.monitor.listen(({ event, data }) => {
        if (data['device'] !== id) return;
        if (event === 'BLOCK_JOB_COMPLETED') resolve(String(data['error'] ?? ''));
        if (event === 'BLOCK_JOB_CANCELLED') resolve('it ended early');
      });
    });
    try {
      await this.monitor.run('block-job-cancel', { device: id });
      const failure = await Promise.race([ended, this.monitor.closed.then(() => 'QEMU ended')]);
      if (failure !== '') throw new Fault('internal', `The transfer of the disk failed: ${failure}`);
    } finally {
      stopListening();
    }
  }
}

/** Ends the mirrors at either end of a migration, also those of an earlier daemon. The guest notices nothing. */
export async function endMirrors(monitor: QmpClient): Promise<void> {
  // Earlier versions received disks by QEMU's own NBD server.
  const exports = await monitor.run<readonly { readonly id: string }[]>('query-block-exports');
  if (exports.some(({ id }) => id.startsWith(PREFIX))) await monitor.run('nbd-server-stop');
  for (const { device } of await blockJobs(monitor, PREFIX)) {
    await monitor.run('block-job-cancel', { device, force: true });
    while ((await findBlockJob(monitor, device)) !== undefined) await pause(LOOK_MS);
  }
  for (const name of await nodeNames(monitor)) if (name.startsWith(PREFIX)) await monitor.run('blockdev-del', { 'node-name': name });
}

/** The file or device of the VM's own disk. @throws Fault `invalid` for any other device: the source must not write to those */
function ownDisk(disks: readonly DiskSpec[], device: string): string {
  const source = disks.find((disk) => disk.device === device && disk.isOwn === true)?.source;
  if (source === undefined || !('path' in source)) throw invalid(`Live migration cannot transfer "${device}": it is not the root disk`);
  return source.path;
}

export async function bytesOfDisks({ disks }: Pick<VmSpec, 'disks'>, devices: readonly string[]): Promise<number> {
  const sizes = await Promise.all(devices.map((device) => bytesOfDisk(ownDisk(disks, device))));
  return sizes.reduce((sum, bytes) => sum + bytes, 0);
}

/**
 * Lets the source write the blank disks of an arriving VM until `work` is done. Afterwards they survive a power cut.
 * @param devices Names of the disks that are transferred. @throws Fault when a disk could not be written
 */
export async function receiveDisks(
  { disks }: Pick<VmSpec, 'disks'>,
  { devices, accept, signal }: { readonly devices: readonly string[]; readonly accept: LiveConnect; readonly signal: AbortSignal },
  work: () => Promise<void>,
): Promise<void> {
  const targets: MirrorTarget[] = [];
  try {
    for (const device of new Set(devices)) {
      const target = await MirrorTarget.open(ownDisk(disks, device), { isBlank: true, signal });
      targets.push(target);
      void accept(diskConnection(device)).then(
        (connection) => target.serve(connection),
        // The source fails before this point, and reports the cause.
        () => undefined,
      );
    }
    await work();
  } finally {
    // A failed write is the cause of the failure of `work`, and replaces it.
    await Promise.all(targets.map((target) => target.close()));
  }
}

/** Pipes two streams into each other until either ends. */
function joinStreams(one: Duplex, other: Duplex): void {
  for (const [from, to] of [
    [one, other],
    [other, one],
  ] as const) {
    from.on('error', () => from.destroy());
    from.once('close', () => to.destroy());
    // It may have closed earlier. QEMU would then wait for the target for ever, and the guest with it.
    if (from.destroyed) to.destroy();
    from.pipe(to);
  }
}
