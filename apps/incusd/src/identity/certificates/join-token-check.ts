import { Fault } from '@incus/base/fault.js';
import { findJoinToken, type JoinToken } from '@incus/db/repositories/cluster/join-tokens.repository.js';
import type { View } from '@incus/db/store/store.js';
import { isFromFuture } from '@incus/base/clock.js';
import { hashSecret } from './trust-token.js';

export const NO_SUCH_TOKEN =
  'No matching cluster join operation found: the token was used, revoked or replaced, or has expired. Create a new one with "incus cluster add"';

/**
 * The token that a machine shows to become the member `name`.
 * @throws Fault `forbidden` when it is not good (any more)
 */
export function requireJoinToken(view: View, shown: { readonly secret: string; readonly name: string }, nowMs: number): JoinToken {
  const token = findJoinToken(view, hashSecret(shown.secret));
  return checkJoinToken(token, shown.name, nowMs);
}

/** @throws Fault `forbidden` */
export function checkJoinToken(token: JoinToken | undefined, name: string, nowMs: number): JoinToken {
  if (token === undefined || token.name !== name || isExpired(token, nowMs) || isFromFuture(Date.parse(token.createdAt), nowMs))
    throw new Fault('forbidden', NO_SUCH_TOKEN);
  return token;
}

export const isExpired = ({ expiresAt }: JoinToken, nowMs: number): boolean => Date.parse(expiresAt) <= nowMs;
