import type { ClusterMemberJoinToken } from '@incus/api/cluster/cluster.js';
import { ZERO_TIME } from '@incus/api/values/envelope.js';
import type { Operation } from '@incus/api/server/operation.js';
import { bareToken, encodeToken } from './token-text.js';
import { goType } from './trust-token.js';

/** Reads the base64 text handed out by `cluster add`, or says what is wrong with it. */
export function decodeJoinToken(text: string): ClusterMemberJoinToken | string {
  let token: Partial<ClusterMemberJoinToken>;
  try {
    token = JSON.parse(Buffer.from(bareToken(text), 'base64').toString()) as Partial<ClusterMemberJoinToken>;
  } catch {
    // The parser's message would quote random bytes, or a part of the secret.
    return 'It is incomplete, or "incus cluster add" did not print it';
  }
  if (!token.server_name) return 'No server name in join token';
  if (!token.addresses || token.addresses.length === 0) return 'No cluster member addresses in join token';
  if (!token.secret) return 'No secret in join token';
  if (!token.fingerprint) return 'No certificate fingerprint in join token';
  return token as ClusterMemberJoinToken;
}

export const encodeJoinToken = (token: ClusterMemberJoinToken): string => encodeToken(token);

/** The token that an operation of `POST /1.0/cluster/members` stands for, or why it is none. */
export function joinTokenOf(operation: Operation): ClusterMemberJoinToken | string {
  const { serverName, secret, fingerprint, addresses, expiresAt } = (operation.metadata ?? {}) as Record<string, unknown>;
  for (const [name, value] of Object.entries({ serverName, secret, fingerprint }))
    if (typeof value !== 'string') return `Operation ${name} is type ${goType(value)} not string`;
  if (!Array.isArray(addresses)) return `Operation addresses is type ${goType(addresses)} not []any`;
  return {
    server_name: String(serverName),
    fingerprint: String(fingerprint),
    addresses: addresses as string[],
    secret: String(secret),
    expires_at: typeof expiresAt === 'string' ? expiresAt : ZERO_TIME,
  };
}
