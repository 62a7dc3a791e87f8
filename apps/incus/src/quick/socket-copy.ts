import { exitOnWriteError } from '../output/stdio.js';
import { QuickBuffer } from './bytes.js';
import { host } from './host.js';
import { readable } from './loop.js';
import type { WebSocketConnection } from './websocket.js';

const BINARY = 2;

/** One of the three descriptors that every program has. */
interface Stream {
  readonly fd: number;
}

/** In place of the client library's: from standard input to a websocket, no faster than the other side takes it. */
export function copyTo(socket: WebSocketConnection, { fd }: Stream): void {
  void (async () => {
    for (;;) {
      await readable(fd);
      const chunk = read(fd);
      if (chunk?.length === 0) break;
      if (chunk !== undefined) await socket.write(BINARY, chunk);
    }
    socket.send('', false);
  })();
}

/** Undefined if another reader was faster. An unreadable input, such as a directory, ends as an empty one does, as in Node. */
function read(fd: number): QuickBuffer | undefined {
  try {
    return new QuickBuffer(host.receive(fd));
  } catch (error) {
    return ['EAGAIN', 'EINTR'].includes((error as NodeJS.ErrnoException).code ?? '') ? undefined : new QuickBuffer(0);
  }
}

/** Writes binary messages until the barrier, a close, or the end of the connection. @returns Whether the barrier came. */
export function copyFrom(socket: WebSocketConnection, { fd }: Stream): Promise<boolean> {
  return new Promise((resolve) => {
    socket.on('message', (data: QuickBuffer, isBinary: boolean) => {
      if (!isBinary) return resolve(true);
      try {
        host.write(fd, data.buffer as ArrayBuffer, data.byteOffset, data.length);
      } catch (error) {
        exitOnWriteError(fd, error);
      }
    });
    socket.on('close', () => resolve(false));
  });
}
