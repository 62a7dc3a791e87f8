/** Bounds the time and the memory of request bodies that are read whole, for each remote client and for all strangers together. */
import type { IncomingMessage } from 'node:http';
import { Fault } from '@incus/base/fault.js';
import { type Caller, isTrusted } from '../access/caller.js';
import { clock } from '../clock.js';

const MIB = 1024 * 1024;
/** The start of each body is not counted, so large bodies cannot lock out small ones. */
const FREE_BYTES = 64 * 1024;
const OF_STRANGERS = { bytes: 32 * MIB, ms: 30_000 };
const OF_A_CLIENT = { bytes: 128 * MIB, ms: 300_000 };

/** One body, while it is read. */
export interface BodyAllowance {
  /** @param size What is kept of the body so far. @throws Fault `too-many` */
  grow(size: number): void;
  release(): void;
}

const senders = new WeakMap<object, { readonly request: IncomingMessage; readonly caller: Caller }>();
const heldBytes = new Map<string, number>();

export function noteSender(request: IncomingMessage, caller: Caller): void {
  if (caller.identity.kind !== 'unix') senders.set(request, { request, caller });
}

/** Closes the connection if the body is late. @returns Undefined for anything but the request of a remote client. */
export function allowanceOf(payload: object): BodyAllowance | undefined {
  const sender = senders.get(payload);
  if (sender === undefined) return undefined;
  const { protocol, username } = sender.caller.requestor;
  const [client, limit] = [`${protocol}/${username}`, isTrusted(sender.caller) ? OF_A_CLIENT : OF_STRANGERS];
  const timer = clock.after(limit.ms, () => sender.request.socket.destroy());
  let own = 0;
  const hold = (bytes: number): number => {
    const held = (heldBytes.get(client) ?? 0) - own + bytes;
    own = bytes;
    if (held === 0) heldBytes.delete(client);
    else heldBytes.set(client, held);
    return held;
  };
  return {
    grow: (size) => {
      if (size > FREE_BYTES && hold(size - FREE_BYTES) > limit.bytes)
        throw new Fault('too-many', `Unfinished request bodies may hold ${limit.bytes / MIB}MiB: send fewer large requests at once`);
    },
    release: () => {
      clearTimeout(timer);
      hold(0);
    },
  };
}
