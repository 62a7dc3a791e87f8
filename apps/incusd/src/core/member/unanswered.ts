import type { ClientRequest } from 'node:http';
import type { TLSSocket } from 'node:tls';
import { Fault, messageOf } from '@incus/base/fault.js';

const READING = new Set(['GET', 'HEAD', 'OPTIONS']);
export const isReading = (method: string): boolean => READING.has(method);

/** A member or the quorum gave no answer, so a later attempt may succeed. */
export const isUnanswered = (error: unknown): error is Fault =>
  error instanceof Fault && (error.kind === 'unavailable' || error.kind === 'unknown-outcome');

/** Calls back when a request has a connection whose handshake is over. */
export function onceSecure(sent: ClientRequest, then: (socket: TLSSocket) => void): void {
  sent.once('socket', (socket) => {
    const secured = (): void => then(socket as TLSSocket);
    // One that is used again has been through its handshake: it would keep listening for ever.
    if (sent.reusedSocket) secured();
    else socket.once('secureConnect', secured);
  });
}

/** Follows a request to another member over TLS. @returns Whether anything of it may have arrived there by now. */
export function arrivalOf(sent: ClientRequest): () => boolean {
  let mayHaveArrived = false;
  onceSecure(sent, () => void (mayHaveArrived = true));
  return () => mayHaveArrived;
}

/**
 * What it means that no answer came. Who is told `unavailable` tries again: so that is only said of what has not been done.
 * @param whom As a sentence begins with it.
 * @param isRepeatable Doing it twice does no harm.
 */
export function unanswered(whom: string, isRepeatable: boolean, mayHaveArrived: boolean, cause: unknown): Fault {
  if (cause instanceof Fault) return cause;
  const reason = messageOf(cause);
  return mayHaveArrived && !isRepeatable
    ? new Fault('unknown-outcome', `${whom} did not answer; the request may have succeeded: ${reason}`, {}, { cause })
    : new Fault('unavailable', `${whom} cannot be reached: ${reason}`, {}, { cause });
}
