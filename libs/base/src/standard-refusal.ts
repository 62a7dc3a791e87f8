/**
 * The refusals that many places throw. Their remedies depend on the request, which those places do not know, so they only name the
 * refusal. The daemon's `core/http/remedies/` makes the `x_code` and the actions of it.
 */
import { Fault } from './fault.js';

export type StandardRefusal =
  | 'instance-stopped'
  /** A start or a resume finds it running. */
  | 'instance-started'
  | 'instance-frozen'
  /** The request needs it stopped. */
  | 'instance-running'
  | 'instance-protected'
  | 'no-root-disk'
  | 'not-empty'
  | 'in-use'
  | 'image-exists'
  | 'address-taken'
  /** Neither a different name nor a different address would help. */
  | 'already-exists'
  | 'name-taken'
  | 'no-image'
  | 'target-without-cluster'
  | 'not-clustered'
  /** The request must be sent for each member. */
  | 'key-of-members'
  | 'on-several-members'
  /** The request must have no target. */
  | 'key-of-cluster'
  | 'member-evacuated'
  | 'no-source-path'
  | 'unknown-instance-type'
  /** Such as the default profile. */
  | 'built-in'
  | 'outdated-etag'
  | 'project-forbidden'
  | 'lacks-rights'
  /** The one that the URL names, which may be a stack or in a different project. */
  | 'no-instance'
  | `missing ${Noun}`;

/** A kind of object, as errors call it. */
export type Noun =
  | 'instance'
  | 'storage pool'
  | 'cluster member'
  | 'image'
  | 'image alias'
  | 'image source'
  | 'project'
  | 'snapshot'
  | 'volume'
  | 'bucket key'
  | 'bucket'
  | 'forward'
  | 'load balancer'
  | 'peer'
  | 'network'
  | 'ACL'
  | 'address set'
  | 'integration'
  | 'record'
  | 'zone'
  | 'profile'
  | 'cluster group'
  | 'certificate'
  | 'operation'
  | 'warning'
  | 'group'
  | 'token'
  | 'backup'
  | 'backup repository'
  | 'notification target'
  | 'stack';

/** For the `detail` of a Fault: `invalid('Instance is frozen', coded('instance-frozen'))`. */
export const coded = (refusal: StandardRefusal): { readonly refusal: StandardRefusal } => ({ refusal });

const firstLine = ({ message }: Error): string => message.split('\n', 1)[0] ?? '';

/** The refusal of an error, or of a cause whose message it repeats. An error that says something else is about something else. */
export function standardRefusalOf(error: Error): StandardRefusal | undefined {
  const own = error instanceof Fault ? (error.detail['refusal'] as StandardRefusal | undefined) : undefined;
  const { cause } = error;
  return own ?? (cause instanceof Error && firstLine(error).includes(firstLine(cause)) ? standardRefusalOf(cause) : undefined);
}

/** The field with which an error keeps its refusal between members. Earlier releases neither send nor read it. */
export interface Relayed {
  readonly x_refusal?: string | undefined;
}

export function relayedRefusal(error: unknown): Relayed {
  const refusal = error instanceof Error ? standardRefusalOf(error) : undefined;
  return refusal === undefined ? {} : { x_refusal: refusal };
}

/** For the `detail` of the Fault on the receiving member. A later release may send a refusal that this one does not know. */
export const receivedRefusal = ({ x_refusal }: Relayed): { readonly refusal?: string } =>
  typeof x_refusal === 'string' ? { refusal: x_refusal } : {};
