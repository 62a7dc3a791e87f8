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
