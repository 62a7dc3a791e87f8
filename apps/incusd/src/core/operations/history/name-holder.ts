import type { EventLifecycleRequestor } from '@incus/api/server/event.js';
import { departuresOf } from '@incus/db/repositories/access/auth-holders.js';
import { findAuthToken } from '@incus/db/repositories/access/auth-tokens.repository.js';
import type { View } from '@incus/db/store/store.js';

/** Tells a token or a user from earlier ones of the same name. Other callers are known by a key, or are named by the host or an issuer. */
export interface NameHolder {
  /** Undefined: it is the first with its name. */
  readonly id: string | undefined;
  readonly createdAt?: string;
}

/** The present holder of a caller's name. */
export function holderOf(view: View, { protocol, username }: EventLifecycleRequestor): NameHolder {
  if (protocol === 'user') {
    const departures = departuresOf(view, username);
    return { id: departures === 0 ? undefined : String(departures) };
  }
  if (protocol !== 'token') return { id: undefined };
  const token = findAuthToken(view, username);
  // A restored database may give an ID to a different token.
  return token === undefined ? { id: 'deleted' } : { id: `${token.id} ${token.createdAt}`, createdAt: token.createdAt };
}

/** @param id As recorded when an operation began, at `beganAt`. Release 0.2.0 recorded none. */
export const isSameHolder = (holder: NameHolder, id: string | undefined, beganAt: string): boolean =>
  id === undefined && holder.createdAt !== undefined ? Date.parse(holder.createdAt) <= Date.parse(beganAt) : id === holder.id;
