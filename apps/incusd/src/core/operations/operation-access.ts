import { may } from '../access/authorizer.js';
import type { Caller } from '../access/caller.js';
import { projectObject, SERVER } from '../access/entitlements.js';
import { ownerNameOf } from '../access/operation-rights.js';
import type { Operation } from './operation.js';

/** What decides access to an operation, running or ended. */
export type Guarded = Pick<Operation, 'owner' | 'project' | 'isConfidential'>;

/** The owner of an operation and the administrators of the server see its secrets, and may cancel it. */
export const controls = (caller: Caller, operation: Guarded): boolean =>
  may(caller, 'can_view_privileged_events', SERVER) || (operation.owner !== undefined && operation.owner === ownerNameOf(caller));

/** Operations of the server itself are not for callers limited to projects. */
export const isShown = (caller: Caller, operation: Guarded): boolean =>
  controls(caller, operation) ||
  (!operation.isConfidential && operation.project !== '' && may(caller, 'can_view_operations', projectObject(operation.project)));
