import type { Readable, Writable } from 'node:stream';
import type { WebSocketConnection } from './websocket.js';

/**
 * Sends a stream as binary messages and marks its end with an empty text message, the barrier of exec and console.
 * The socket stays open. Returns how to stop early.
 */
export function copyTo(socket: WebSocketConnection, source: Readable): () => void {
  const onData = (chunk: Buffer | string): void => {
    if (!socket.send(typeof chunk === 'string' ? Buffer.from(chunk) : chunk, true)) source.pause();
  };
  const onDrain = (): void => void source.resume();
  const onEnd = (): void => {
    stop();
    socket.send('', false);
  };
  const stop = (): void => {
    source.off('data', onData).off('end', onEnd).off('error', onEnd);
    socket.off('drain', onDrain).off('close', stop);
    source.pause();
  };
  source.on('data', onData).on('end', onEnd).on('error', onEnd);
  socket.on('drain', onDrain).on('close', stop);
  return stop;
}

/** Writes binary messages to `target` until the barrier, a close, or the end of the connection. @returns Whether the barrier came. */
export function copyFrom(socket: WebSocketConnection, target: Writable): Promise<boolean> {
  return new Promise((resolve) => {
    socket.on('error', () => undefined); // always followed by close
    socket.on('message', (data, isBinary) => {
      if (!isBinary) {
        resolve(true);
        return;
      }
      if (target.write(data)) return;
      socket.pause();
      target.once('drain', () => socket.resume());
    });
    socket.on('close', () => resolve(false));
  });
}
