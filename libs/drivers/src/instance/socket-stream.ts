import type { Readable, Writable } from 'node:stream';
import type { WebSocket } from 'ws';

/** Stop reading the source while this much waits to be sent to a slow client. */
const BACKLOG_BYTES_MAX = 1024 * 1024;
const RESUME_BYTES = 256 * 1024;

/** Also calls back for a socket that has closed already, as one can while its session is prepared. */
export function whenClosed(socket: WebSocket, listener: () => void): void {
  if (socket.readyState === socket.CLOSED) listener();
  else socket.once('close', () => listener());
}

/**
 * Sends a stream as binary frames with back-pressure. Resolves when all is sent.
 * @param marksEnd An empty text frame follows the data.
 */
export function sendStream(source: Readable, socket: WebSocket, { marksEnd = true } = {}): Promise<void> {
  return new Promise((resolve) => {
    source.on('data', (chunk: Buffer) => {
      if (socket.readyState !== socket.OPEN) return;
      socket.send(chunk, { binary: true }, () => {
        if (source.isPaused() && socket.bufferedAmount < RESUME_BYTES) source.resume();
      });
      if (socket.bufferedAmount > BACKLOG_BYTES_MAX) source.pause();
    });
    let finished = false;
    const finish = (): void => {
      // A stream that ends also closes: clients must see one end.
      if (finished) return;
      finished = true;
      if (marksEnd && socket.readyState === socket.OPEN) socket.send('', { binary: false }, () => resolve());
      else resolve();
    };
    source.once('end', finish);
    source.once('close', finish);
    source.once('error', finish);
    // The empty output of a quick command can end before its session is handed over.
    if (source.closed || source.readableEnded) finish();
    // A client that went away must not leave the source paused for ever: the command would never end.
    socket.once('close', () => {
      source.resume();
    });
  });
}

/** Writes binary frames to a stream with back-pressure; an empty text frame, or the close, ends it. */
export function receiveStream(socket: WebSocket, target: Writable): void {
  target.on('error', () => undefined);
  const end = (): void => {
    if (!target.writableEnded) target.end();
  };
  socket.on('message', (data: Buffer, isBinary: boolean) => {
    if (!isBinary && data.length === 0) return end();
    if (target.writableEnded || target.destroyed) return;
    // Frames that were read already still arrive after a pause.
    if (!target.write(data) && !socket.isPaused) {
      socket.pause();
      target.once('drain', () => socket.resume());
    }
  });
  whenClosed(socket, end);
}
