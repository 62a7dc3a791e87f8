import { once } from 'node:events';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { Fault, messageOf } from '@incus/base/fault.js';
import { start, SESSION } from '../../../host/programs/process.js';
import { connectToSocket } from '../../../host/sockets/unix-connection.js';
import type { NbdServer } from '../../capabilities/nbd.js';
import { mkdir, mkdtemp, rm } from '../../../host/lanes/files.js';

const SOCKET = 'socket';
const POLL_MS = 5;
const START_WAIT_MS = 30_000;
const STDERR_MAX = 2000;

/** Serves a disk by `qemu-nbd`, which ends with the daemon. @param runDir Holds its socket until the one connection is made. */
export async function serveDisk(runDir: string, path: string, isWritable: boolean): Promise<NbdServer> {
  await mkdir(runDir, { recursive: true });
  const folder = await mkdtemp(join(runDir, '.nbd-'));
  try {
    return await serveIn(folder, path, isWritable);
  } finally {
    await rm(folder, { recursive: true });
  }
}

async function serveIn(folder: string, path: string, isWritable: boolean): Promise<NbdServer> {
  // The format is never probed: a guest could write an image header that names a file of the host.
  const options = ['--format=raw', '--persistent', `--socket=/proc/self/cwd/${SOCKET}`, isWritable ? '--discard=unmap' : '--read-only'];
  const program = await start(['qemu-nbd', ...options, '--', path], { ...SESSION, cwd: folder });
  let stderr = '';
  program.stdout.resume();
  program.stderr.on('data', (chunk: Buffer) => (stderr = `${stderr}${chunk.toString()}`.slice(-STDERR_MAX)));
  const failure = (otherwise: string): Fault => new Fault('internal', `The NBD server failed: ${stderr.trim() || otherwise}`);
  const exited = new AbortController();
  void Promise.allSettled([program.exited]).then(() => exited.abort());
  const socket = await greeted(folder, AbortSignal.any([exited.signal, AbortSignal.timeout(START_WAIT_MS)])).catch(
    async (error: unknown) => {
      program.kill('SIGKILL');
      await program.exited;
      throw failure(messageOf(error));
    },
  );
  return {
    connect: async () => socket,
    async close() {
      socket.destroy();
      // It flushes the disk before it exits.
      program.kill('SIGTERM');
      const status = await program.exited;
      if (status !== 0) throw failure(`exit status ${status}`);
    },
  };
}

/** The server listens before it opens the disk: only its greeting, which is left unread, shows that it works. */
async function greeted(folder: string, signal: AbortSignal): Promise<Socket> {
  for (; ; await pause(POLL_MS, undefined, { signal })) {
    // It does not listen yet. The caller reports its exit or the timeout.
    const socket = await connectToSocket(folder, SOCKET).catch(() => undefined);
    if (socket === undefined) continue;
    socket.on('error', () => socket.destroy());
    await once(socket, 'readable', { signal });
    if (socket.readableLength > 0) return socket;
    socket.destroy();
  }
}
