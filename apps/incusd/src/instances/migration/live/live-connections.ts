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
 * Memory and disks of instances that move while they run come over connections of their own, beside the one on which both members
 * talk about the move. Each names the move by its token.
 */
@Injectable()
export class LiveConnections {
  private readonly meetings = new Map<string, Meeting>();

  /** Takes the connections of one move from now on. @param signal Ends them when the source is gone. */
  expect(token: string, signal: AbortSignal): { readonly accept: LiveConnect; readonly end: () => void } {
    const arrived = new Map<string, LiveConnection>();
    const awaited = new Map<string, (connection: LiveConnection) => void>();
    let fail = (_reason: Error): void => undefined;
    const over = new Promise<never>((_resolve, reject) => (fail = reject));
    // Reported to those who wait for a connection; there may be none.
    over.catch(() => undefined);
    const end = (): void => {
      this.meetings.delete(token);
      fail(new Fault('internal', 'The move is over'));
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

  /** @throws Fault `not-found` for a move that nobody expects */
  check(token: string): void {
    if (!this.meetings.has(token)) throw notFound('No such move');
  }

  take(token: string, name: string, socket: WebSocket): void {
    const meeting = this.meetings.get(token);
    if (meeting === undefined || meeting.arrived.has(name)) return socket.terminate();
    const connection = liveStream(socket);
    meeting.arrived.set(name, connection);
    meeting.awaited.get(name)?.(connection);
  }
}

/** A websocket that carries nothing but bytes. It may have been paused. */
export function liveStream(socket: WebSocket): LiveConnection {
  const stream = createWebSocketStream(socket);
  // Whoever uses it sees it close.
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
