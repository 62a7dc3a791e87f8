import type { Operation } from '@incus/api/server/operation.js';
import type { Caller } from './caller.js';

/**
 * Names a caller as the owner of operations, in the same way on every member.
 * @returns Undefined for strangers and members, which own none: a member also asks in its own name for a stranger.
 */
export function ownerNameOf({ requestor: { protocol, username } }: Pick<Caller, 'requestor'>): string | undefined {
  return protocol === '' || protocol === 'cluster' ? undefined : `${protocol}/${username}`;
}

/** Metadata that opens a websocket, fetches or uploads an image, or holds the environment of a command. */
const SECRET_METADATA: ReadonlySet<string> = new Set(['secret', 'fds', 'control', 'fs', 'criu', 'environment']);

/** An operation as everybody sees it but its owner and the administrators of the server. */
export const withoutSecretMetadata = (operation: Operation): Operation => ({
  ...operation,
  metadata: operation.metadata && Object.fromEntries(Object.entries(operation.metadata).filter(([key]) => !SECRET_METADATA.has(key))),
});

/** The values that {@link withoutSecretMetadata} removes. */
export const secretMetadataOf = ({ metadata }: Operation): string[] =>
  [...SECRET_METADATA]
    .map((key) => metadata?.[key])
    .flatMap((value): unknown[] => (typeof value === 'object' && value !== null ? Object.values(value) : [value]))
    .filter((value) => typeof value === 'string');
