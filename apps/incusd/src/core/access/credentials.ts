import type { IncomingMessage, ServerResponse } from 'node:http';
import { TLSSocket } from 'node:tls';
import { port } from '../port.js';
import type { Identity } from './caller.js';

/** Recognizes callers by what a request carries instead of a client certificate: bearer tokens and cookies of a login. */
export interface Credentials {
  /**
   * @param response Undefined for a connection that is being upgraded.
   * @returns Undefined for a request without any: there the certificate counts.
   * @throws Fault `unauthenticated` for what is not valid, `unavailable` when nobody can tell now
   */
  recognize(request: IncomingMessage, response: ServerResponse | undefined): Promise<Identity | undefined> | undefined;
  /** Headers of refusals: how a client can log in. */
  readonly challenge: Readonly<Record<string, string>>;
}
export const Credentials = port('Credentials');

/** What was recognized, for as long as the request lasts. */
const recognized = new WeakMap<IncomingMessage, Identity>();

export const identityShown = (request: IncomingMessage): Identity | undefined => recognized.get(request);

/** Only the API asks for logins: pages are for everybody, and an expired cookie must not keep anybody from the login. */
export const isApi = ({ url = '' }: IncomingMessage): boolean => url.startsWith('/1.0') || url.startsWith('/internal');

/**
 * Comes before everything that asks who the caller is.
 * @returns Undefined when there is nothing to wait for, as with callers on the socket and with certificates.
 * @throws Fault as {@link Credentials.recognize}
 */
export function recognize(
  credentials: Credentials | undefined,
  request: IncomingMessage,
  response: ServerResponse | undefined,
): Promise<void> | undefined {
  // Whoever reaches the unix socket is known by that.
  if (!(request.socket instanceof TLSSocket) || !isApi(request)) return undefined;
  return credentials?.recognize(request, response)?.then((identity) => {
    if (identity !== undefined) recognized.set(request, identity);
  });
}
