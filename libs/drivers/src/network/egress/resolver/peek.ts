import type { Socket } from 'node:net';

const BYTES_MAX = 70_000;
/** Each new piece is parsed with all before it. */
const PIECES_MAX = 256;

/**
 * Reads until `parse` has a result, and puts the bytes back.
 * @returns Undefined if the socket ends first, sends too much, or the signal aborts.
 */
export function peek<T>(socket: Socket, parse: (bytes: Buffer) => T | undefined, signal: AbortSignal): Promise<T | undefined> {
  return new Promise((resolve) => {
    let bytes = Buffer.alloc(0);
    let pieces = 0;
    const finish = (result?: T): void => {
      socket.off('readable', read).off('end', giveUp).off('close', giveUp);
      signal.removeEventListener('abort', giveUp);
      if (bytes.length > 0 && !socket.readableEnded) socket.unshift(bytes);
      resolve(result);
    };
    const giveUp = (): void => finish();
    const read = (): void => {
      // Without a size Node returns one chunk, and does not announce the others again.
      const piece = socket.read(socket.readableLength || undefined) as Buffer | null;
      if (piece === null) return;
      bytes = Buffer.concat([bytes, piece]);
      pieces += 1;
      const result = parse(bytes);
      if (result !== undefined || bytes.length > BYTES_MAX || pieces > PIECES_MAX) finish(result);
    };
    if (socket.destroyed || socket.readableEnded || signal.aborted) return resolve(undefined);
    socket.on('readable', read).on('end', giveUp).on('close', giveUp);
    signal.addEventListener('abort', giveUp);
    read();
  });
}
