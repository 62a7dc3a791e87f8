import type { ApplyFailure } from '../../member/apply-failures.js';
import { port } from '../../port.js';

/** Access lists on the interfaces of running instances. Implemented by the instances feature. */
export interface InstanceAcls {
  /** Resolves when the NICs of running instances have the rules that the database had at the call, to the instances that failed. */
  reconcile(): Promise<ApplyFailure[]>;
}
export const InstanceAcls = port('InstanceAcls');
