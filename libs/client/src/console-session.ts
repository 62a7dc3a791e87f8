import type { InstanceConsolePost } from '@incus/api/instances/instance-console.js';
import type { Duplex, Readable, Writable } from 'node:stream';
import { ExecControl } from './exec-session.js';
import type { IncusClient } from './incus-client.js';
import { path } from './incus-client.js';
import type { RunningOperation } from './running-operation.js';
import { copyFrom, copyTo } from './socket-copy.js';
import type { WebSocketConnection } from './websocket.js';

/** An attached console. */
export class ConsoleSession {
  readonly control: ExecControl;

  constructor(
    private readonly operation: RunningOperation,
    private readonly controlSocket: WebSocketConnection,
  ) {
    this.control = new ExecControl(controlSocket);
  }

  /** Connects a terminal. Input stops when the console ends. */
  async attach(input: Readable, output: Writable): Promise<void> {
    const socket = await this.operation.websocket(this.operation.fds['0']!);
    copyTo(socket, input);
    void copyFrom(socket, output).then(() => socket.terminate());
  }

  /** One more stream of a graphical console; SPICE opens several. */
  async connect(stream: Duplex): Promise<void> {
    const socket = await this.operation.websocket(this.operation.fds['0']!);
    copyTo(socket, stream);
    await copyFrom(socket, stream);
    socket.terminate();
    stream.end();
  }

  detach(): void {
    this.controlSocket.close(1000, 'Detaching from console');
    this.controlSocket.terminate();
  }

  async wait(): Promise<void> {
    await this.operation.wait();
  }
}

export async function openConsole(client: IncusClient, instance: string, request: Partial<InstanceConsolePost>): Promise<ConsoleSession> {
  const operation = await client.operation('POST', path`/1.0/instances/${instance}/console`, request);
  const secret = operation.fds['control'];
  if (secret === undefined) throw new Error('Did not receive a file descriptor for the control channel');
  return new ConsoleSession(operation, await operation.websocket(secret));
}
