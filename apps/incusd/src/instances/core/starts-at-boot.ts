import { isReplicatedServiceThatRan, startsWithServer } from '@incus/api/instances/autostart.js';
import { REPLICATION_MEMBERS } from '@incus/api/instances/replication.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { keepsServicesSeparate, policyRowsOf, stackIdOfService } from '@incus/db/repositories/stacks/stack-policy.repository.js';
import type { View } from '@incus/db/store/store.js';
import { isStartProtected } from './security-keys.js';

/** No earlier release could do that, so no script relies on what followed from it. */
const isProtectedAsStack = (view: View, id: number): boolean =>
  policyRowsOf(view, stackIdOfService(view, id) ?? 0).some(({ key, isAdopted }) => key === REPLICATION_MEMBERS && !isAdopted);

/** A short outage of its server must not leave a service down that a long one would fail over. */
export function startsAtBoot(view: View, { id, expandedConfig: config }: InstanceRecord): boolean {
  if (startsWithServer(config)) return true;
  return isReplicatedServiceThatRan(config) && (!keepsServicesSeparate(view) || isProtectedAsStack(view, id));
}

/** Start protection wins over `boot.autostart`. */
export const wantsAutostart = (view: View, instance: InstanceRecord): boolean =>
  !isStartProtected(instance) && startsAtBoot(view, instance);
