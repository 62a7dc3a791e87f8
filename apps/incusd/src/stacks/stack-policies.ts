import { STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import { keysOfFamily, POLICY_FAMILIES, type StackPatch } from '@incus/api/server/stack-policy.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { Fault } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { patchPolicy, policyOf } from '@incus/db/repositories/stacks/stack-policy.repository.js';
import { findStack, insertStack } from '@incus/db/repositories/stacks/stacks.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { Injectable } from '@nestjs/common';
import type { Caller } from '../core/access/caller.js';
import { demandDrills } from '../core/access/referenced-objects.js';
import { lifecycleEvent } from '../core/events/event-hub.js';
import { StoreOf } from '../core/store.port.js';
import { withoutEmpty } from '../projects/stacks/differences.js';
import { FILE_RIGHTS, mayHandleFiles } from '../projects/stacks/file-rights.js';
import { objectUrl } from '../projects/stacks/object-names.js';
import { instancesOfStack } from '../projects/stacks/policy-adoption.js';
import { demandRequest } from '../projects/stacks/request-rights.js';
import { objectsOfStack } from './stack-ref.js';
import { checkPolicyKeys, requirePolicyAllowed } from '../projects/stacks/policy-checks.js';
import { idleScheduleWarning } from '../storage/snapshots/idle-schedules.js';

/** `PATCH /1.0/x-stacks/NAME`. It needs no workflow, so it does not wait for an update. */
@Injectable()
export class StackPolicies {
  constructor(@StoreOf private readonly store: Store) {}

  /** @throws Fault `not-found`, `forbidden`, `invalid` */
  async patch(caller: Caller, name: string, { config: changes }: StackPatch): Promise<void> {
    checkPolicyKeys(changes);
    const { project } = caller;
    const warnings = await this.store.transaction(async (tx) => {
      demandStackKeys(tx, caller, name);
      const { id } = findStack(tx, project, STACK_SET_PREFIX + name) ?? insertStack(tx, project, STACK_SET_PREFIX + name);
      const services = instancesOfStack(tx, id);
      const before = policyOf(tx, id);
      const after = { ...before, ...changes };
      demandDrills(caller, project, after, before);
      requirePolicyAllowed(tx, services, before, withoutEmpty(after), withoutEmpty(changes));
      // The rest of a family no longer follows the services either. An adopted retention would prune more as the stack's own.
      const { 'backups.keep': _keep, ...others } = before;
      for (const family of POLICY_FAMILIES.filter((one) => Object.keys(keysOfFamily(changes, one)).length > 0))
        patchPolicy(tx, id, keysOfFamily({ ...others, ...changes }, family), { isAdopted: false });
      tx.emit(lifecycleEvent(caller, { action: 'x-stack-updated', path: ['x-stacks', name], project, name }));
      const idleSchedule = idleScheduleWarning(tx, { kind: 'stack', project, name, config: policyOf(tx, id) }, before);
      return services.flatMap((service) => overridesOf(service, changes)).concat(idleSchedule ?? []);
    });
    for (const warning of warnings) caller.warn?.(warning);
  }
}

/** The keys of a stack that has no services count for its next ones. @throws Fault `not-found`, `forbidden` */
function demandStackKeys(view: View, caller: Caller, name: string): void {
  const objects = objectsOfStack(view, caller, name).filter(({ kind }) => kind === 'instance' || kind === 'volume');
  for (const object of objects) demandRequest(view, caller, 'PUT', objectUrl(object));
  if (!objects.some(({ kind }) => kind === 'instance') && !mayHandleFiles(view, caller, STACK_SET_PREFIX + name))
    throw new Fault('forbidden', `Stack ${quote(name)} is down. To change its keys, ${FILE_RIGHTS}`);
}

function overridesOf({ name, config }: InstanceRecord, changes: ConfigMap): string[] {
  const keys = Object.keys(changes).filter((key) => key in config && config[key] !== changes[key]);
  return keys.map((key) => `Instance ${quote(name)} keeps its own ${key}=${config[key]}. Unset it there`);
}
