import type { TLSSocket } from 'node:tls';
import { WebSocket } from 'ws';
import type { Event } from '@incus/api/server/event.js';
import { WANTED_PARAMETER } from '../../core/events/wanted-events.js';
import type { MemberClient } from '../../core/member/member-client.js';

/** The event types taken from other members. Lifecycle events of transactions arrive by the log instead. */
export const PEER_TYPES: readonly string[] = ['operation', 'logging', 'lifecycle'];

const PATH = `/1.0/events?type=${PEER_TYPES.join()}&all-projects=true&local=true`;

interface Handlers {
  readonly opened: () => Promise<void>;
  readonly heard: (event: Event) => void;
  readonly failed: (error: Error) => void;
  readonly closed: () => void;
}

/** One connection to the events of a different member, which sends only the types that are wanted. */
export class PeerStream {
  private readonly socket: WebSocket;
  /** What the member was last told. */
  private told: string;
  /** One for each message that the member has not confirmed, the oldest first. */
  private readonly unconfirmed: (() => void)[] = [];
  private confirmed = Promise.resolve();

  constructor(
    client: Pick<MemberClient, 'options' | 'checkPeer'>,
    address: string,
    private wanted: readonly string[],
    handlers: Handlers,
  ) {
    this.told = wanted.join();
    const path = `${PATH}&${WANTED_PARAMETER}=${this.told}`;
    const { agent } = client.options('GET', path, {});
    const socket = new WebSocket(`wss://${address}${path}`, { agent: agent as never, rejectUnauthorized: false });
    this.socket = socket;
    socket.once('upgrade', (response) => {
      try {
        client.checkPeer(response.socket as TLSSocket);
      } catch (error) {
        socket.emit('error', error);
      }
    });
    socket.once('open', () => {
      void this.want(this.wanted);
      handlers.opened().catch((error: unknown) => socket.emit('error', error));
    });
    socket.on('message', (data: Buffer) => handlers.heard(JSON.parse(data.toString('utf8')) as Event));
    socket.on('pong', () => this.unconfirmed.shift()?.());
    socket.on('error', (error) => {
      handlers.failed(error);
      socket.terminate();
    });
    socket.once('close', () => {
      for (const confirm of this.unconfirmed.splice(0)) confirm();
      handlers.closed();
    });
  }

  /** Whether the member sends the events of its operations now. */
  get hasOperations(): boolean {
    return this.wanted.includes('operation');
  }

  /** Resolves when the member knows, or is not connected. */
  want(types: readonly string[]): Promise<void> {
    this.wanted = types;
    if (this.socket.readyState !== WebSocket.OPEN || types.join() === this.told) return this.confirmed;
    this.told = types.join();
    this.socket.send(this.told);
    // The member reads frames in order, so its pong comes after it has acted on the message.
    this.socket.ping();
    this.confirmed = new Promise((resolve) => this.unconfirmed.push(resolve));
    return this.confirmed;
  }

  close(): void {
    this.socket.terminate();
  }
}
