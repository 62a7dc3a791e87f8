import { useEffect, useState } from 'react';
import type { Operation } from '@incus/api/server/operation.js';
import { appendQuery, path } from '@incus/client/calls.js';
import { client, openSocket } from '../../../api/client.js';

/** A shell, text console or screen that the server has started. */
export interface GuestSession {
  readonly operation: Operation;
  /** Already open. Closing it ends the session. */
  readonly control: WebSocket;
  /** Opens the websocket with the guest's bytes. */
  readonly openData: () => WebSocket;
}

/** @param signal Ends the session. */
export async function startSession(url: string, body: object, signal: AbortSignal): Promise<GuestSession> {
  const operation = (await client.call<Operation>('POST', url, { body })).envelope.metadata;
  const secrets = (operation.metadata?.['fds'] ?? {}) as Record<string, string>;
  const open = (name: string): WebSocket => {
    const socket = openSocket(appendQuery(path`/1.0/operations/${operation.id}/websocket`, { secret: secrets[name] }));
    signal.addEventListener('abort', () => socket.close(1000));
    return socket;
  };
  const control = open('control');
  await new Promise((resolve, reject) => {
    control.addEventListener('open', resolve);
    control.addEventListener('close', () =>
      reject(new Error('The server did not accept the websocket. A reverse proxy must pass on websockets')),
    );
  });
  // The user may have left while the session started.
  if (signal.aborted) control.close(1000);
  signal.throwIfAborted();
  return { operation, control, openData: () => open('0') };
}

export type SessionState = { readonly phase: 'connecting' | 'connected' } | { readonly phase: 'ended'; readonly error?: unknown };

/** Runs a session until it ends. It calls `onConnected`, and stops when `signal` aborts. */
export type Connect = (context: {
  readonly force: boolean;
  readonly signal: AbortSignal;
  readonly onConnected: () => void;
}) => Promise<void>;

/**
 * Keeps one session for as long as the component lives.
 * @param connect Undefined: no session. A new function starts a new session.
 * @returns `reconnect(true)` takes a console from the client that has it.
 */
export function useGuestSession(connect: Connect | undefined): {
  readonly state: SessionState;
  readonly reconnect: (force: boolean) => void;
} {
  const [state, setState] = useState<SessionState>({ phase: 'connecting' });
  const [attempt, setAttempt] = useState<{ readonly forced?: Connect }>({});
  useEffect(() => {
    if (connect === undefined) return undefined;
    const stop = new AbortController();
    const show = (next: SessionState): void => void (stop.signal.aborted || setState(next));
    show({ phase: 'connecting' });
    void connect({ force: attempt.forced === connect, signal: stop.signal, onConnected: () => show({ phase: 'connected' }) })
      .then(
        () => show({ phase: 'ended' }),
        (error: unknown) => show({ phase: 'ended', error }),
      )
      .finally(() => stop.abort());
    return () => stop.abort();
  }, [connect, attempt]);
  return { state, reconnect: (force) => setAttempt(force ? { forced: connect } : {}) };
}
