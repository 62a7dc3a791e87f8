import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { closeSync, openSync } from '../lanes/blocking.js';

/** Longest path that the kernel takes for a socket, in bytes. */
const SOCKET_PATH_MAX = 107;

const REUSED_BYTES = 256 * 1024;

export interface ConnectOptions {
  /** Its descriptor is handed to another process: nothing is read here. */
  readonly isForOther?: boolean;
  /**
   * For bulk data, where a new buffer for each chunk costs more than the transfer. The socket starts paused and cannot be piped, and the
   * chunk of a `data` event is valid only during that event.
   */
  readonly reusesBuffer?: boolean;
}

/** Connects to a unix socket in a directory whose path may be of any length. @throws Fault `internal` */
export async function connectToSocket(folder: string, name: string, options: ConnectOptions = {}): Promise<Socket> {
  const path = join(folder, name);
  if (Buffer.byteLength(path) <= SOCKET_PATH_MAX) return connected(path, options);
  const fd = openSync(folder, 'r');
  try {
    return await connected(`/proc/self/fd/${fd}/${name}`, options);
  } finally {
    closeSync(fd);
  }
}

/**
 * Two connected sockets: one for us, and one whose descriptor is handed to another process.
 * @param folder Where the name that they meet at is for a moment.
 * @param areForOthers The first one is handed over as well. @throws Fault `internal`
 */
export async function socketPair(folder: string, { areForOthers = false } = {}): Promise<{ readonly own: Socket; readonly other: Socket }> {
  const name = `pair-${randomBytes(6).toString('hex')}`;
  const fd = openSync(folder, 'r');
  const server = createServer({ pauseOnConnect: areForOthers });
  try {
    const accepted = once(server, 'connection');
    server.listen(`/proc/self/fd/${fd}/${name}`);
    await once(server, 'listening');
    const other = await connectToSocket(folder, name, { isForOther: true });
    const [own] = (await accepted) as [Socket];
    return { own, other };
  } finally {
    // It takes the name away at once; what it accepted lives on.
    server.close();
    closeSync(fd);
  }
}

function connectWithBuffer(path: string): Socket {
  const buffer = Buffer.allocUnsafe(REUSED_BYTES);
  const callback = (bytes: number): boolean => {
    socket.emit('data', buffer.subarray(0, bytes));
    return true;
  };
  const socket = connect({ path, onread: { buffer, callback } });
  return socket;
}

function connected(path: string, { isForOther = false, reusesBuffer = false }: ConnectOptions): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = reusesBuffer ? connectWithBuffer(path) : connect(path);
    if (isForOther || reusesBuffer) socket.pause();
    const fail = (cause: Error): void => reject(new Fault('internal', `Cannot connect to ${path}: ${cause.message}`, {}, { cause }));
    socket.once('error', fail);
    socket.once('connect', () => {
      socket.off('error', fail);
      resolve(socket);
    });
  });
}
