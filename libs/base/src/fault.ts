import { hideUrlSecrets } from './url-secrets.js';

/**
 * What can go wrong and is expected to. The kind says what the caller may do about it; only the HTTP edge
 * (`apps/incusd/src/core/http/fault.filter.ts`) knows status numbers.
 *
 * `unavailable` is the only kind worth retrying.
 */
export type FaultKind =
  | 'invalid'
  | 'unauthenticated'
  | 'forbidden'
  | 'not-found'
  | 'conflict'
  | 'precondition'
  /** The request itself, by its length. */
  | 'too-large'
  | 'too-many'
  | 'not-implemented'
  | 'unavailable'
  /** It may or may not have happened, and nobody can tell now. */
  | 'unknown-outcome'
  | 'internal';

/** An expected failure. Broken invariants are not faults: they stop the daemon. */
export class Fault extends Error {
  override readonly name = 'Fault';

  /**
   * @param message Shown to clients as is, except for the credentials of URLs: no host paths, SQL or member addresses beyond what they asked about.
   * @param detail For our own log only.
   */
  constructor(
    readonly kind: FaultKind,
    message: string,
    readonly detail: Readonly<Record<string, unknown>> = {},
    options?: ErrorOptions,
  ) {
    super(hideUrlSecrets(message), options);
  }
}

/** Node's texts for a connection that ended early. They name no actor and mean nothing to users. */
const CONNECTION_ENDS: Readonly<Record<string, string>> = {
  'socket hang up': 'the other side closed the connection before it answered',
  aborted: 'the other side closed the connection in the middle of a message',
  'Premature close': 'the stream ended before all data was transferred',
  'read ECONNRESET': 'the other side reset the connection',
  'write ECONNRESET': 'the other side reset the connection',
  'write EPIPE': 'the other side stopped reading',
};

const connectionEndOf = (message: string): string | undefined =>
  Object.hasOwn(CONNECTION_ENDS, message) ? CONNECTION_ENDS[message] : undefined;

/** The fields of an error, also of one from another realm, where `instanceof` fails. */
const fieldsOf = (error: unknown): Readonly<Partial<Record<'name' | 'message' | 'code' | 'syscall', unknown>>> => error ?? {};

/** Text of anything thrown, for joining into a message. */
export function messageOf(error: unknown): string {
  const { message, code } = fieldsOf(error);
  const end = typeof code === 'string' && typeof message === 'string' ? connectionEndOf(message) : undefined;
  return end ?? hideUrlSecrets(error instanceof Error ? error.message : String(error));
}

/**
 * The message that clients get for an error. The text of an unexpected one may hold SQL, paths or code, so they get its kind and
 * where to look. Of a failed system call they get the error without the path, such as `ENOSPC: no space left on device`.
 */
export function publicMessageOf(error: unknown): string {
  if (error instanceof Fault) return error.message;
  const { name, message, code, syscall } = fieldsOf(error);
  const text = typeof message === 'string' ? message : '';
  const reason = typeof syscall === 'string' ? /^E[A-Z0-9]+: [^,]+/.exec(text)?.[0] : undefined;
  const known = reason ?? connectionEndOf(text);
  if (known !== undefined) return known;
  if (code === 'SQLITE_FULL') return 'The disk that holds the database is full';
  if (name === 'AbortError') return 'The request was cancelled';
  if (name === 'TimeoutError') return 'The request timed out';
  const kind = [code, name].find((word) => typeof word === 'string' && /^\w{1,40}$/.test(word) && word !== 'Error') ?? 'error';
  return `Unexpected ${String(kind)} in incusd; its log has the details`;
}

/** In the `detail` of a Fault: the cause lies on the host of the daemon, such as a missing program. */
export const ON_THIS_HOST = { isOnThisHost: true } as const;

/**
 * As {@link publicMessageOf}, naming the cluster member where the cause lies on its host: the client may have asked another one.
 * @param member Undefined on a server that is not clustered.
 */
export function publicMessageOn(member: string | undefined, error: unknown): string {
  const isOnThisHost = !(error instanceof Fault) || error.detail['isOnThisHost'] === true;
  return member !== undefined && isOnThisHost ? `${publicMessageOf(error)} (on cluster member "${member}")` : publicMessageOf(error);
}

/** Wraps a failure with what was being attempted; a Fault keeps its kind, anything else becomes `internal`. */
export function faultFrom(attempted: string, cause: unknown): Fault {
  const kind = cause instanceof Fault ? cause.kind : 'internal';
  const detail = cause instanceof Fault ? cause.detail : ON_THIS_HOST;
  return new Fault(kind, `${attempted}: ${publicMessageOf(cause)}`, detail, { cause });
}

/** In the `detail` of a Fault: the contract reports it as an internal error, but it is an everyday condition that needs no log. */
export const EVERYDAY = { isEveryday: true } as const;

export const isEveryday = (error: unknown): boolean => error instanceof Fault && error.detail['isEveryday'] === true;

export const invalid = (message: string, detail?: Readonly<Record<string, unknown>>): Fault => new Fault('invalid', message, detail);
export const notFound = (message: string, detail?: Readonly<Record<string, unknown>>): Fault => new Fault('not-found', message, detail);
export const conflict = (message: string, detail?: Readonly<Record<string, unknown>>): Fault => new Fault('conflict', message, detail);
/** @param feature The contract's name for what is missing, as a user would look it up. */
export const notImplemented = (feature: string): Fault => new Fault('not-implemented', `Not implemented: ${feature}`, { feature });
