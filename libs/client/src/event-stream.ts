import { EventEmitter } from 'node:events';
import type { Event } from '@incus/api/server/event.js';
import type { Operation } from '@incus/api/server/operation.js';
import type { WebSocketConnection } from './websocket.js';

interface StreamEvents {
  event: [event: Event];
  /** The stream is over: we closed it (no error) or the server did. */
  end: [error: Error | undefined];
}

/** `/1.0/events` as node events. Messages that are not events are ignored, as stock clients do. */
export class EventStream extends EventEmitter<StreamEvents> {
  private closing = false;

  constructor(private readonly socket: WebSocketConnection) {
    super();
    this.setMaxListeners(0);
    socket.on('message', (data) => {
      const event = parseEvent(data);
      if (event !== undefined) this.emit('event', event);
    });
    socket.on('error', () => undefined); // a close follows and says the same
    socket.on('close', (code, reason) => {
      this.emit('end', this.closing ? undefined : new Error(closeText(code, reason)));
    });
  }

  /** Calls back for every state of one operation; returns how to stop. */
  onOperation(id: string, handler: (operation: Operation) => void): () => void {
    const listener = (event: Event): void => {
      if (event.type !== 'operation') return;
      const operation = event.metadata as Operation;
      if (operation.id === id) handler(operation);
    };
    this.on('event', listener);
    return () => this.off('event', listener);
  }

  close(): void {
    this.closing = true;
    this.socket.terminate();
  }
}

function parseEvent(data: Buffer): Event | undefined {
  try {
    const event = JSON.parse(data.toString()) as Partial<Event>;
    return typeof event.type === 'string' && event.type !== '' ? (event as Event) : undefined;
  } catch {
    return undefined;
  }
}

/** In the words of the websocket library stock clients use. */
function closeText(code: number, reason: string): string {
  const names: Record<number, string> = {
    1000: 'normal',
    1001: 'going away',
    1005: 'no status',
    1006: 'abnormal closure',
    1011: 'internal server error',
  };
  const text = reason === '' && code === 1006 ? 'unexpected EOF' : reason;
  return `websocket: close ${code}${names[code] === undefined ? '' : ` (${names[code]})`}${text === '' ? '' : `: ${text}`}`;
}
