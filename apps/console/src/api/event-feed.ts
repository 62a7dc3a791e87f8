import type { Event } from '@incus/api/server/event.js';
import { appendQuery, type Query } from '@incus/client/calls.js';
import { EventPosition } from '@incus/client/event-position.js';

const RETRY_MS_MIN = 250;
const RETRY_MS_MAX = 3000;
/** A frozen server, or a cut link, closes no websocket. */
const PROBE_EVERY_MS = 10_000;

export type FeedSocket = Pick<WebSocket, 'addEventListener' | 'close'>;

export interface FeedPorts {
  open(url: string): FeedSocket;
  /** Whether the server answers requests. Never rejects. */
  probe(): Promise<boolean>;
  onEvent(event: Event): void;
  /** Called when the stream opens. Changes without a revision, such as a member's failure, are not replayed. */
  onOpen(): void;
  onReachable(isReachable: boolean): void;
  /** The server answers requests, but no websocket opens, as behind a proxy that does not pass them on. Ends with `onOpen`. */
  onBlocked(): void;
}

/** `/1.0/events` over any number of connections, resumed by revision. */
export class EventFeed {
  private readonly position = new EventPosition(undefined);
  private socket: FeedSocket | undefined;
  private timer: ReturnType<typeof setTimeout> | undefined;
  private retryMs = RETRY_MS_MIN;
  private refusals = 0;
  private isStopped = false;

  constructor(
    private readonly query: Query,
    private readonly ports: FeedPorts,
  ) {
    this.connect();
  }

  stop(): void {
    this.isStopped = true;
    this.drop();
  }

  private connect(): void {
    const socket = this.ports.open(appendQuery('/1.0/events', { ...this.query, since: this.position.resumeFrom, resumes: true }));
    this.socket = socket;
    let hasOpened = false;
    socket.addEventListener('open', () => {
      hasOpened = true;
      [this.retryMs, this.refusals] = [RETRY_MS_MIN, 0];
      this.ports.onReachable(true);
      this.ports.onOpen();
    });
    socket.addEventListener('message', ({ data }) => this.socket === socket && this.receive(String(data)));
    socket.addEventListener('close', () => void (this.socket === socket && this.reconnect(hasOpened)));
    this.watch(socket, () => hasOpened);
  }

  private receive(text: string): void {
    const event = JSON.parse(text) as Event;
    // A browser cannot read the revision in the handshake, so the first event says where the stream began.
    if (event.revision !== undefined) this.position.startAt(event.revision - 1);
    if (this.position.isNew(event, text)) this.ports.onEvent(event);
  }

  private watch(socket: FeedSocket, hasOpened: () => boolean): void {
    const check = async (): Promise<void> => {
      const isReachable = await this.ports.probe();
      if (this.socket !== socket) return;
      this.ports.onReachable(isReachable);
      if (isReachable && hasOpened()) return this.watch(socket, hasOpened);
      // A proxy may leave the handshake unanswered.
      if (isReachable) this.ports.onBlocked();
      await this.reconnect(true);
    };
    this.timer = setTimeout(() => void check(), PROBE_EVERY_MS);
  }

  private async reconnect(hadOpened: boolean): Promise<void> {
    this.drop();
    const isReachable = await this.ports.probe();
    if (this.isStopped) return;
    this.ports.onReachable(isReachable);
    // A browser does not say why a handshake failed. If the server answers and refuses twice, it no longer has the missed events.
    this.refusals = isReachable && !hadOpened ? this.refusals + 1 : 0;
    if (this.refusals >= 2) this.position.forget();
    if (this.refusals >= 3) this.ports.onBlocked();
    this.timer = setTimeout(() => this.connect(), this.retryMs);
    this.retryMs = Math.min(this.retryMs * 2, RETRY_MS_MAX);
  }

  private drop(): void {
    clearTimeout(this.timer);
    const { socket } = this;
    this.socket = undefined;
    socket?.close();
  }
}
