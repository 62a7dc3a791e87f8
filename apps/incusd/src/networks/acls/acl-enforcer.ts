import type { ApplyFailure } from '../../core/member/apply-failures.js';

/** Applies ACLs somewhere else than on networks: the NICs of running instances have their own rules. */
export interface AclEnforcer {
  /** Resolves when the rules that the database had at the call are in effect. @returns The objects for which that failed. */
  reconcile(): Promise<ApplyFailure[]>;
}
