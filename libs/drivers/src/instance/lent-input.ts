import { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { TLSSocket } from 'node:tls';
import { fstatSync } from '../host/lanes/blocking.js';

/** Node has no public way to the descriptor, or to stop reading at once. */
interface Handle {
  readonly fd?: number;
  reading: boolean;
  readStart(): number;
  readStop(): number;
}

export interface LentInput {
  readonly helper: Duplex;
  /** False if the helper could not get the connection, so that the daemon reads it again. */
  readonly isTaken: boolean;
}

/**
 * Lets a helper read what a client sends. The daemon still writes to the connection, and closes it.
 * @param start Gets the name for `borrow_socket`. The helper's first byte is "y" if it has the connection.
 * @returns Undefined where the daemon has to relay: with TLS, or after it has read some bytes.
 */
export async function lendInput(socket: Duplex, start: (name: string) => Promise<Duplex>): Promise<LentInput | undefined> {
  if (!(socket instanceof Socket) || socket instanceof TLSSocket || socket.readableLength > 0) return undefined;
  const { _handle: handle } = socket as { _handle?: Handle | null };
  if (handle?.fd === undefined || handle.fd < 0) return undefined;
  const name = `${process.pid}:${handle.fd}:${fstatSync(handle.fd, { bigint: true }).ino}`;
  handle.reading = false;
  handle.readStop();
  let isTaken = false;
  try {
    const helper = await start(name);
    isTaken = (await firstByte(helper)) === 'y';
    return { helper, isTaken };
  } finally {
    if (!isTaken && !socket.destroyed) {
      handle.reading = true;
      handle.readStart();
    }
  }
}

async function firstByte(stream: Duplex): Promise<string | undefined> {
  const events = ['readable', 'close', 'error'];
  await new Promise<void>((resolve) => {
    const end = (): void => {
      for (const event of events) stream.off(event, end);
      resolve();
    };
    for (const event of events) stream.on(event, end);
    if (stream.destroyed) end();
  });
  return (stream.read(1) as Buffer | null)?.toString();
}
