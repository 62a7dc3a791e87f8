import { Agent, type ClientRequestArgs } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { connect, type TLSSocket } from 'node:tls';
import { EVERYDAY, Fault, messageOf } from '@incus/base/fault.js';
import type { AgentIdentity } from './agent-identity.js';

/** Connections without use are closed after this time, in milliseconds. */
const IDLE_MS = 300_000;
/** A guest under emulation needs up to a second for its part; one that is paused never answers. */
const HANDSHAKE_MS = 10_000;
/** The number that a command without a terminal needs. */
const SPARES = 4;

const LISTENERS_MAX = 20;

/** The error text of Incus. */
export const agentIsOffline = (cause?: unknown): Fault => new Fault('internal', "VM agent isn't currently running", EVERYDAY, { cause });

/**
 * Connections to one agent, as Node's HTTP client uses them. A handshake costs the guest up to a second, so connections are kept,
 * later ones resume the session of the first, and a few are made in advance once commands were run.
 */
export class AgentConnections extends Agent {
  private readonly all = new Set<TLSSocket>();
  private readonly spares: TLSSocket[] = [];
  private session: Buffer | undefined;
  private opening = 0;
  private closed = false;

  constructor(
    private readonly dial: () => Promise<Socket>,
    private readonly identity: () => Promise<AgentIdentity>,
  ) {
    super({ keepAlive: true, maxFreeSockets: SPARES, timeout: IDLE_MS });
  }

  /** Called by Node for a request that finds no connection. */
  override createConnection(_options: ClientRequestArgs, give: (error: Error | null, socket?: Duplex) => void): undefined {
    const spare = this.spares.pop();
    if (spare === undefined) this.open().then((socket) => give(null, socket), give);
    else give(null, spare);
  }

  /** Opens connections for the next command while the guest is idle. */
  prepareSpares(): void {
    for (let missing = SPARES - this.spares.length - this.opening; missing > 0 && !this.closed; missing--) {
      this.opening++;
      this.open()
        .then((socket) => {
          this.spares.push(socket);
          socket.setTimeout(IDLE_MS, () => {
            if (this.spares.includes(socket)) socket.destroy();
          });
        })
        // The next command reports the error.
        .catch(() => undefined)
        .finally(() => this.opening--);
    }
  }

  /** Closes every connection, including upgraded ones. */
  override destroy(): void {
    this.closed = true;
    super.destroy();
    for (const socket of this.all) socket.destroy();
  }

  private async open(): Promise<TLSSocket> {
    const { agent, host } = await this.identity();
    // Used at once: nothing notices the end of an idle connection, and without an agent it ends soon.
    const plain = await this.dial().catch((error) => Promise.reject(agentIsOffline(error)));
    const socket = connect({
      socket: plain,
      cert: host.certificate,
      key: host.key,
      // The certificate is pinned, so its names are not checked.
      ca: agent.certificate,
      checkServerIdentity: () => undefined,
      minVersion: 'TLSv1.3',
      // The agent would choose a group that takes ten times as long.
      ecdhCurve: 'X25519',
      session: this.session,
    });
    // Node's HTTP agent, a pipeline for each direction, and this class all listen for its end.
    socket.setMaxListeners(LISTENERS_MAX);
    this.all.add(socket);
    socket.once('close', () => {
      this.all.delete(socket);
      const index = this.spares.indexOf(socket);
      if (index >= 0) this.spares.splice(index, 1);
    });
    socket.on('session', (session) => (this.session = session));
    await secured(socket);
    if (this.closed) socket.destroy();
    return socket;
  }
}

function secured(socket: TLSSocket): Promise<void> {
  return new Promise((resolve, reject) => {
    const late = setTimeout(() => fail(new Fault('internal', noAnswer('it takes too long'))), HANDSHAKE_MS);
    const fail = (error: Error): void => {
      clearTimeout(late);
      socket.destroy();
      reject(error);
    };
    socket.once('error', (error: NodeJS.ErrnoException) => {
      // Nothing listens in the guest: the connection ended before any data.
      const isOffline = error.code === 'ECONNRESET' || error.code === 'EPIPE';
      fail(isOffline ? agentIsOffline(error) : new Fault('internal', noAnswer(messageOf(error)), {}, { cause: error }));
    });
    // We closed it during the handshake.
    socket.once('close', () => fail(agentIsOffline()));
    socket.once('secureConnect', () => {
      clearTimeout(late);
      // From here on its user handles errors. An idle connection has none to report to.
      socket.on('error', () => undefined);
      resolve();
    });
  });
}

export const noAnswer = (reason: string): string => `The agent in the virtual machine does not answer: ${reason}`;
