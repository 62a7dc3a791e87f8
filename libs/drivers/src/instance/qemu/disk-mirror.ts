import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { rm } from 'node:fs/promises';
import { createServer, type Server, type Socket } from 'node:net';
import { join } from 'node:path';
import type { Duplex } from 'node:stream';
import { setTimeout as pause } from 'node:timers/promises';
import { Fault } from '@incus/base/fault.js';
import { credentialsOfPeer } from '../../host/peer-credentials.js';
import { connectToSocket } from '../../host/unix-connection.js';
import type { DiskSpec } from '../disk.js';
import type { InstanceSpec, LiveConnect, LiveOrder } from '../driver.js';
import { blockJobs, findBlockJob, untilReady } from './block-jobs.js';
import { currentNode } from './disk-switch.js';
import { startNbdServer } from './nbd/nbd-listener.js';
import { nodeName } from './qemu-names.js';
import type { QmpClient } from './qmp-client.js';
import { flushDisks } from './ready-disk.js';

/**
 * Disks of a machine that moves while it runs. Its QEMU writes everything to the target's, by NBD over a connection that both
 * members have: neither listens on the network.
 */

/** Of the connection that carries a disk. */
export const diskConnection = (device: string): string => `disk/${device}`;

/** Of QEMU's job and of its block node at the target: the same prefix for all, so that a later daemon finds them. */
const PREFIX = 'move_';
const mirrorOf = (device: string): string => `${PREFIX}${nodeName(device)}`.slice(0, 31);

/** Longest abstract name of a socket. QEMU and Node agree only on names that fill the room the kernel has for them. */
const ABSTRACT_NAME_BYTES = 107;
const LOOK_MS = 5;
const LISTENING = 'qemu_arrival';

/** What the source's QEMU does for its disks. */
export class DiskMirrors {
  private readonly devices: string[] = [];

  /** @param processId Of QEMU: nobody else may connect to what is meant for it. */
  constructor(
    private readonly monitor: QmpClient,
    private readonly processId: number,
  ) {}

  /** Resolves when the target has the disks. From then on it gets every change with the guest's own write. */
  async begin(spec: InstanceSpec, connect: LiveConnect, order: LiveOrder): Promise<void> {
    for (const device of order.disks) await this.beginOne(device, connect, order);
    // QEMU flushes them, too, while the guest stands still: then little is left to do.
    await flushDisks(spec, order.disks);
  }

  private async beginOne(device: string, connect: LiveConnect, order: Pick<LiveOrder, 'signal' | 'onProgress'>): Promise<void> {
    const connection = await connect(diskConnection(device));
    const { path, taken } = await this.listen(connection);
    const node = mirrorOf(device);
    this.devices.push(device);
    try {
      await this.monitor.run('blockdev-add', {
        ...{ driver: 'nbd', 'node-name': node, export: nodeName(device), discard: 'unmap' },
        server: { type: 'unix', path, abstract: true },
        // The target flushes itself: the guest stands still when QEMU would ask for it.
        cache: { 'no-flush': true },
      });
    } finally {
      taken.close();
    }
    await this.monitor.run('blockdev-mirror', {
      ...{ 'job-id': node, device: await currentNode(this.monitor, nodeName(device)), target: node, sync: 'full' },
      // The guest cannot write faster than the target follows: so this ends.
      ...{ 'copy-mode': 'write-blocking', 'on-source-error': 'report', 'on-target-error': 'report' },
    });
    await untilReady(this.monitor, node, order, { what: 'transfer', reason: 'the connection to the target ended' });
  }

  /** The guest stands still: the target's disks are complete. @throws Fault when one is not */
  async finish(): Promise<void> {
    await Promise.all(this.devices.map((device) => this.endJob(mirrorOf(device))));
  }

  /** Connects a socket that only this QEMU can use with the target. */
  private async listen(connection: Duplex): Promise<{ readonly path: string; readonly taken: Server }> {
    const path = randomBytes(ABSTRACT_NAME_BYTES).toString('hex').slice(0, ABSTRACT_NAME_BYTES);
    const taken = createServer((socket) => {
      if (credentialsOfPeer(socket)?.pid !== this.processId) return void socket.destroy();
      joinStreams(socket, connection);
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

/** Ends what was begun for a move, whichever end this is, also by an earlier daemon. The guest notices nothing. */
export async function endMirrors(monitor: QmpClient): Promise<void> {
  const exports = await monitor.run<readonly { readonly id: string }[]>('query-block-exports');
  if (exports.some(({ id }) => id.startsWith(PREFIX))) await monitor.run('nbd-server-stop');
  for (const { device } of await blockJobs(monitor, PREFIX)) {
    await monitor.run('block-job-cancel', { device, force: true });
    while ((await findBlockJob(monitor, device)) !== undefined) await pause(LOOK_MS);
  }
  const nodes = await monitor.run<readonly { readonly 'node-name'?: string }[]>('query-named-block-nodes', { flat: true });
  for (const { 'node-name': name = '' } of nodes) if (name.startsWith(PREFIX)) await monitor.run('blockdev-del', { 'node-name': name });
}

/**
 * Lets the source write the disks of a machine that is to arrive.
 * @param folder For the socket, accessible to root and QEMU only.
 * @param disks All disks of the machine. @param devices Names of those that are transferred.
 * @returns What ends that, before the guest runs. Then the disks survive a power cut.
 */
export async function receiveDisks(
  monitor: QmpClient,
  folder: string,
  { disks, devices, accept }: { readonly disks: readonly DiskSpec[]; readonly devices: readonly string[]; readonly accept: LiveConnect },
): Promise<() => Promise<void>> {
  if (devices.length === 0) return async () => undefined;
  const flush = (): Promise<void> => flushDisks({ disks }, devices);
  const stopListening = monitor.listen(({ event, data }) => {
    // The disks are complete when the memory begins to come: little is left for the end. What fails now fails again then.
    if (event === 'MIGRATION' && data['status'] === 'active') flush().catch(() => undefined);
  });
  const sockets: Socket[] = [];
  await startNbdServer(monitor, folder, LISTENING);
  for (const device of devices) {
    const name = nodeName(device);
    await monitor.run('block-export-add', { type: 'nbd', id: mirrorOf(device), 'node-name': name, name, writable: true });
    void accept(diskConnection(device)).then(
      (connection) =>
        connectToSocket(folder, LISTENING).then(
          (socket) => {
            sockets.push(socket);
            joinStreams(socket, connection);
          },
          // QEMU has ended. The move fails at both ends.
          () => connection.destroy(),
        ),
      // The source does not get this far, and says why.
      () => undefined,
    );
  }
  return async () => {
    stopListening();
    await Promise.all([flush(), monitor.run('nbd-server-stop')]);
    for (const socket of sockets) socket.destroy();
    await rm(join(folder, LISTENING), { force: true });
  };
}

/** Everything that comes from one goes to the other, until either ends. */
function joinStreams(one: Duplex, other: Duplex): void {
  for (const [from, to] of [
    [one, other],
    [other, one],
  ] as const) {
    from.on('error', () => from.destroy());
    from.once('close', () => to.destroy());
    from.pipe(to);
  }
}
