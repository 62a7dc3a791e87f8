import type { ApplyFailure } from '../../member/apply-failures.js';
import { port } from '../../port.js';

/** Applies ACLs to the NICs of running instances. Implemented by the instances feature. */
export interface InstanceAcls {
  /** Applies the rules that the database has at the call to the NICs of running instances. @returns The instances that failed. */
  reconcile(): Promise<ApplyFailure[]>;
}
export const InstanceAcls = port('InstanceAcls');
