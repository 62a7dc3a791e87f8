/**
 * Requests that the daemon sends to its own socket for a caller. They pass authorization, forwarding and the audit log like any other,
 * with the rights that the caller has at that moment (decision 82).
 */
import { randomBytes } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { TLSSocket } from 'node:tls';
import { Fault } from '@incus/base/fault.js';
import { IncusClient } from '@incus/client/incus-client.js';
import { UnixTransport } from '@incus/client/unix-transport.js';
import type { Caller } from '../access/caller.js';

const HEADER = 'x-incus-own-request';

/** By a secret that lasts as long as the work. */
const callers = new Map<string, Caller>();

export async function asCaller<T>(socket: string, caller: Caller, work: (client: IncusClient) => Promise<T>): Promise<T> {
  const [secret, transport] = [randomBytes(32).toString('hex'), new UnixTransport(socket)];
  callers.set(secret, caller);
  try {
    return await work(new IncusClient(transport, { headers: { [HEADER]: secret }, onWarning: caller.warn }));
  } finally {
    callers.delete(secret);
    transport.close();
  }
}

/** @returns Undefined for the request of a client. @throws Fault `forbidden`: it must not get the rights of the socket instead */
export function callerBehind({ headers, socket }: IncomingMessage): Caller | undefined {
  const secret = headers[HEADER];
  // A member that passes such a request on says in other headers whom it is for.
  if (secret === undefined || socket instanceof TLSSocket) return undefined;
  const caller = callers.get(String(secret));
  if (caller === undefined) throw new Fault('forbidden', 'not authorized');
  return caller;
}
