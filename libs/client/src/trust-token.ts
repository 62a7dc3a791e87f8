import { ZERO_TIME } from '@incus/api/values/envelope.js';
import type { Operation } from '@incus/api/server/operation.js';
import { bareToken, encodeToken } from './token-text.js';

/** What a trust token says: where the server is, how to recognise it, and the secret that makes it trust us. */
export interface TrustToken {
  readonly client_name: string;
  readonly fingerprint: string;
  readonly addresses: readonly string[];
  readonly secret: string;
  readonly expires_at: string;
}

/** Reads the base64 text handed out by `config trust add`; undefined when it is not one. */
export function decodeTrustToken(given: string): TrustToken | undefined {
  const text = bareToken(given);
  if (!/^[A-Za-z0-9+/]+={0,2}$/.test(text) || text.length % 4 !== 0) return undefined;
  let token: Partial<TrustToken>;
  try {
    token = JSON.parse(Buffer.from(text, 'base64').toString()) as Partial<TrustToken>;
  } catch {
    return undefined; // base64 of something else, for example a host name
  }
  const complete = token.client_name && token.secret && token.fingerprint && Array.isArray(token.addresses) && token.addresses.length > 0;
  return complete ? (token as TrustToken) : undefined;
}

export const encodeTrustToken = (token: TrustToken): string => encodeToken(token);

/** The token that an operation of `POST /1.0/certificates` stands for, or why it is none. */
export function trustTokenOf(operation: Operation): TrustToken | string {
  const { request, secret, fingerprint, addresses, expiresAt } = (operation.metadata ?? {}) as Record<string, unknown>;
  if (typeof request !== 'object' || request === null) return `Operation request is type ${goType(request)} not map[string]any`;
  const name = (request as Record<string, unknown>)['name'];
  if (typeof name !== 'string') return 'Failed to decode the certificate add token';
  if (typeof secret !== 'string') return `Operation secret is type ${goType(secret)} not string`;
  if (typeof fingerprint !== 'string') return `Operation fingerprint is type ${goType(fingerprint)} not string`;
  if (!Array.isArray(addresses)) return `Operation addresses is type ${goType(addresses)} not []any`;
  const expires = typeof expiresAt === 'string' ? expiresAt : ZERO_TIME;
  return { client_name: name, fingerprint, addresses: addresses as string[], secret, expires_at: expires };
}

/** As stock clients call what is missing or of another type. */
export const goType = (value: unknown): string => (value === undefined || value === null ? '<nil>' : typeof value);
