import { randomBytes } from 'node:crypto';
import { Injectable } from '@nestjs/common';
import { createWebSocketStream, type WebSocket } from 'ws';
import { Fault, notFound } from '@incus/base/fault.js';
import type { LiveConnect, LiveConnection } from '@incus/drivers/instance/capabilities/live-migration.js';

interface Meeting {
  readonly arrived: Map<string, LiveConnection>;
  readonly awaited: Map<string, (connection: LiveConnection) => void>;
  readonly over: Promise<never>;
  readonly end: () => void;
}

/**
 * In a live migration between members, memory and disks use separate connections beside the control connection. Each connection
 * identifies its migration by the token.
 */
@Injectable()
export class LiveConnections {
  private readonly meetings = new Map<string, Meeting>();

  /** Accepts the connections of one migration from now on. @param signal Closes them when the source is gone. */
  expect(token: string, signal: AbortSignal): { readonly accept: LiveConnect; readonly end: () => void } {
    const arrived = new Map<string, LiveConnection>();
    const awaited = new Map<string, (connection: LiveConnection) => void>();
    let fail = (_reason: Error): void => undefined;
    const over = new Promise<never>((_resolve, reject) => (fail = reject));
    // The error reaches callers that wait for a connection; there may be none.
    over.catch(() => undefined);
    const end = (): void => {
      this.meetings.delete(token);
      fail(new Fault('internal', 'The live migration has ended'));
      for (const connection of arrived.values()) connection.destroy();
    };
    this.meetings.set(token, { arrived, awaited, over, end });
    if (signal.aborted) end();
    signal.addEventListener('abort', end, { once: true });
    const accept: LiveConnect = (name) => {
      const there = arrived.get(name);
      if (there !== undefined) return Promise.resolve(there);
      return Promise.race([over, new Promise<LiveConnection>((resolve) => awaited.set(name, resolve))]);
    };
    return { accept, end };
  }

  /** @throws Fault `not-found` for an unknown token */
  check(token: string): void {
    if (!this.meetings.has(token)) throw notFound('Unknown live migration token');
  }

  take(token: string, name: string, socket: WebSocket): void {
    const meeting = this.meetings.get(token);
    if (meeting === undefined || meeting.arrived.has(name)) return socket.terminate();
    const connection = liveStream(socket);
    meeting.arrived.set(name, connection);
    meeting.awaited.get(name)?.(connection);
  }
}

/** Wraps a websocket as a byte stream. The websocket may be paused. */
export function liveStream(socket: WebSocket): LiveConnection {
  const stream = createWebSocketStream(socket);
  // Users of the stream see the error as a close.
  stream.on('error', () => stream.destroy());
  // The other end answers a ping once it has read everything before it.
  const untilTaken = (): Promise<void> =>
    new Promise((resolve) => {
      const name = randomBytes(8);
      const done = (): void => {
        socket.off('pong', answered).off('close', done);
        resolve();
      };
      const answered = (data: Buffer): void => {
        if (data.equals(name)) done();
      };
      socket.on('pong', answered).on('close', done);
      // Read also when no caller waits for the answer.
      stream.read(0);
      if (socket.readyState === socket.OPEN) socket.ping(name);
      else done();
    });
  return Object.assign(stream, { untilTaken });
}
