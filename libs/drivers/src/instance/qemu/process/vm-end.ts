import { setTimeout as pause } from 'node:timers/promises';
import { Fault } from '@incus/base/fault.js';
import { inspectProcess, isRunning, type ProcessIdentity, signalProcess } from '../../../host/kernel/detached.js';
import { credentialsOfPeer } from '../../../host/sockets/peer-credentials.js';
import { connectToSocket } from '../../../host/sockets/unix-connection.js';
import { SOCKETS } from '../command-line/qemu-config.js';
import type { RunningVm } from './running-vm.js';

/** Time for QEMU to end after SIGKILL, in milliseconds: it may have much memory to give back. */
const WAIT_MS = 30_000;
const LOOK_MS = 5;

export async function endVm(machine: RunningVm): Promise<void> {
  machine.failure = undefined;
  await endProcess(machine.process);
  await machine.ended;
}

/** @throws Fault `internal` when it does not end in time */
export async function endProcess(process: ProcessIdentity): Promise<void> {
  signalProcess(process, 'SIGKILL');
  for (const deadline = Date.now() + WAIT_MS; isRunning(process); await pause(LOOK_MS))
    if (Date.now() > deadline) throw new Fault('internal', 'The instance did not end in time');
}

/** A daemon that died right after it started QEMU has not recorded it. Its guest has never run, but it locks the disks. */
export async function endUnrecorded(folder: string): Promise<void> {
  // A best-effort probe: usually nothing listens there. A QEMU that is missed makes the next start fail on its disk locks.
  const socket = await connectToSocket(folder, SOCKETS.monitor).catch(() => undefined);
  if (socket === undefined) return;
  const process = inspectProcess(credentialsOfPeer(socket)?.pid ?? 0);
  socket.destroy();
  if (process !== undefined) await endProcess(process);
}
