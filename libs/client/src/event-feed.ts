import { setTimeout as pause } from 'node:timers/promises';
import type { Event, EventLifecycle, EventLogging, EventType } from '@incus/api/server/event.js';
import type { Operation } from '@incus/api/server/operation.js';
import { ApiError, EventsLostError } from './api-error.js';
import { EventPosition } from './event-position.js';
import type { IncusClient } from './incus-client.js';
import type { WebSocketConnection } from './websocket.js';

/** What events of each type tell. */
export interface EventContents {
  lifecycle: EventLifecycle;
  operation: Operation;
  logging: EventLogging;
  'network-acl': EventLogging;
}

/** An event of one of the types, which tells them apart. */
export type EventOf<T extends EventType> =
  | { [K in T]: Event & { type: K; metadata: Castable<EventContents[K]> } }[T]
  | (DefaultEventType extends T ? Undelivered<Exclude<EventType, T>> : never);

/** Programs written for untyped events cast `metadata` to a record. */
type Castable<Content> = Content | (Content & Record<string, unknown>);

/** Programs written for untyped events compare `type` with types that the default feed never delivers. */
type Undelivered<T> = T extends EventType ? Event & { type: T; metadata: never } : never;

export interface FeedOptions<T extends EventType = EventType> {
  /** `lifecycle` and `operation` when absent. */
  readonly types?: readonly T[] | undefined;
  readonly allProjects?: boolean | undefined;
  /** `revision` of the last event that was dealt with: what came after it comes first. */
  readonly since?: number | undefined;
  /** Ends the feed quietly. */
  readonly signal?: AbortSignal | undefined;
  /** Called whenever the server listens to us: what is done from then on will be heard of. */
  readonly onConnect?: (() => void) | undefined;
  /** Go on after an interruption even when events were lost in it. */
  readonly allowGaps?: boolean | undefined;
}

export type DefaultEventType = 'lifecycle' | 'operation';
const DEFAULT_TYPES: readonly EventType[] = ['lifecycle', 'operation'] satisfies DefaultEventType[];
/** Pauses between attempts to connect again, in milliseconds. */
const RETRY_MS_MIN = 100;
const RETRY_MS_MAX = 5000;
/** Messages kept for a slow reader before the server is made to wait. */
const WAITING_MAX = 1000;

/**
 * Events for as long as somebody wants them, over any number of connections. Each lifecycle event comes once and in order:
 * after an interruption the feed resumes by revision. `operation` and `logging` events are told only while they happen.
 *
 * @throws EventsLostError when the server cannot tell what happened meanwhile (stock servers never can).
 * @throws IncusError when the first connection fails, or the server refuses a later one.
 */
export async function* eventFeed<T extends EventType = DefaultEventType>(
  client: IncusClient,
  options: FeedOptions<T> = {},
): AsyncGenerator<EventOf<T>, void, undefined> {
  const { signal } = options;
  const types: readonly EventType[] = options.types ?? DEFAULT_TYPES;
  const position = new EventPosition(options.since);
  const cannotLose = types.includes('lifecycle') && options.allowGaps !== true;
  let retryMs = 0;
  while (!signal?.aborted) {
    let socket: WebSocketConnection;
    try {
      socket = await connect(client, { ...options, types }, position);
    } catch (error) {
      if (isLost(error)) {
        if (cannotLose) throw new EventsLostError(error.message, { cause: error });
        position.forget();
        continue;
      }
      if (retryMs === 0 || (error instanceof ApiError && error.code !== 'unavailable')) throw error;
      await rest(retryMs, signal);
      retryMs = Math.min(retryMs * 2, RETRY_MS_MAX);
      continue;
    }
    retryMs = RETRY_MS_MIN;
    options.onConnect?.();
    for await (const text of messages(socket, signal)) {
      const event = JSON.parse(text) as EventOf<T>;
      if (position.isNew(event, text)) yield event;
    }
    if (signal?.aborted) return;
    if (cannotLose && position.resumeFrom === undefined)
      throw new EventsLostError('The connection was lost, and the server no longer has the missed events');
  }
}

const isLost = (error: unknown): error is ApiError => error instanceof ApiError && error.code === 'precondition';

async function connect(client: IncusClient, options: FeedOptions, position: EventPosition): Promise<WebSocketConnection> {
  const query = { ...client.eventQuery(options), since: position.resumeFrom, resumes: 'true' };
  return client.websocket('/1.0/events', query, {
    onHeaders: (headers) => {
      const begin = headers['x-incus-revision'];
      if (typeof begin === 'string') position.startAt(Number(begin));
    },
  });
}

/** The text messages of a websocket until it closes or the signal says so. */
async function* messages(socket: WebSocketConnection, signal: AbortSignal | undefined): AsyncGenerator<string, void, undefined> {
  const waiting: string[] = [];
  let isOver = false;
  let wake: () => void = () => undefined;
  const end = (): void => {
    isOver = true;
    wake();
  };
  socket.on('message', (data) => {
    waiting.push(data.toString());
    if (waiting.length >= WAITING_MAX) socket.pause();
    wake();
  });
  socket.on('error', () => undefined); // a close follows
  socket.on('close', end);
  signal?.addEventListener('abort', end, { once: true });
  try {
    while (!signal?.aborted) {
      const text = waiting.shift();
      if (text !== undefined) yield text;
      else if (isOver) return;
      else {
        socket.resume();
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
      }
    }
  } finally {
    signal?.removeEventListener('abort', end);
    socket.terminate();
  }
}

async function rest(ms: number, signal: AbortSignal | undefined): Promise<void> {
  try {
    await pause(ms, undefined, { signal });
  } catch (error) {
    if (!signal?.aborted) throw error;
  }
}
