import { randomBytes } from 'node:crypto';
import type { WebSocket } from 'ws';
import { Fault, messageOf } from '@incus/base/fault.js';
import { clock } from '../clock.js';

/** A client that was given secrets must show up within this time. */
const CONNECT_TIMEOUT_MS = 10_000;

/** A reason for the end of a websocket has at most 123 bytes. */
const REASON_CHARACTERS_MAX = 40;

/**
 * The sockets of a websocket operation: one secret each, each used once.
 * Names are those of the contract: `0`, `1`, `2`, `control`.
 */
export class SecretSockets<Name extends string> {
  readonly secrets: Readonly<Record<Name, string>>;
  private readonly connected = new Map<Name, WebSocket>();
  private readonly waiting = new Map<Name, (socket: WebSocket) => void>();
  private readonly repeated = new Set<WebSocket>();
  private isOver = false;

  /** @param serving For names that may connect any number of times: what each connection is for. It ends when this does. */
  constructor(
    names: readonly Name[],
    private readonly serving: Partial<Readonly<Record<Name, (socket: WebSocket) => Promise<void>>>> = {},
  ) {
    this.secrets = Object.fromEntries(names.map((name) => [name, randomBytes(32).toString('hex')])) as Record<Name, string>;
  }

  /** @throws Fault `forbidden` for a secret that is not ours or was used. */
  async connect(secret: string, accept: () => Promise<WebSocket>): Promise<void> {
    if (secret === '') throw new Fault('internal', 'missing secret');
    const name = (Object.keys(this.secrets) as Name[]).find((candidate) => this.secrets[candidate] === secret);
    if (name === undefined || this.connected.has(name)) throw new Fault('forbidden', 'Forbidden');
    const socket = await accept();
    // Frames that arrive before someone listens would be lost.
    socket.pause();
    socket.on('error', () => socket.terminate());
    const serve = this.serving[name];
    if (serve !== undefined) return this.repeat(socket, serve);
    this.connected.set(name, socket);
    if (this.isOver) return close(socket);
    this.waiting.get(name)?.(socket);
  }

  /** Whether it is the secret of a socket that did not come yet. */
  isAwaited(secret: string): boolean {
    const name = (Object.keys(this.secrets) as Name[]).find((candidate) => this.secrets[candidate] === secret);
    return name !== undefined && !this.connected.has(name);
  }

  get(name: Name): WebSocket | undefined {
    return this.connected.get(name);
  }

  /** @throws Fault when nobody connects in time or the operation is cancelled. */
  async wait(names: readonly Name[], signal: AbortSignal, timeoutMs = CONNECT_TIMEOUT_MS): Promise<void> {
    await Promise.all(names.map((name) => this.waitFor(name, signal, timeoutMs)));
  }

  /** Calls back when the socket connects, now or later. */
  whenConnected(name: Name, use: (socket: WebSocket) => void): void {
    const socket = this.connected.get(name);
    if (socket !== undefined) use(socket);
    else this.waiting.set(name, use);
  }

  closeAll(): void {
    this.isOver = true;
    for (const socket of [...this.connected.values(), ...this.repeated]) close(socket);
  }

  private repeat(socket: WebSocket, serve: (socket: WebSocket) => Promise<void>): void {
    if (this.isOver) return close(socket);
    this.repeated.add(socket);
    socket.once('close', () => this.repeated.delete(socket));
    serve(socket).catch((error: unknown) => {
      socket.resume();
      socket.close(1011, messageOf(error).slice(0, REASON_CHARACTERS_MAX));
    });
  }

  private async waitFor(name: Name, signal: AbortSignal, timeoutMs: number): Promise<void> {
    if (this.connected.has(name)) return;
    let timer: NodeJS.Timeout | undefined;
    await new Promise((resolve, reject) => {
      // A stop does not cancel sessions, so their time limit must not keep the process alive.
      timer = clock.after(timeoutMs, () => reject(new Fault('internal', 'Timed out waiting for websockets to connect')));
      signal.addEventListener('abort', () => reject(new Fault('internal', 'Cancelled')), { once: true });
      this.waiting.set(name, resolve);
    }).finally(() => clearTimeout(timer));
  }
}

function close(socket: WebSocket): void {
  if (socket.readyState !== socket.OPEN) return;
  socket.resume();
  socket.close(1000);
}
