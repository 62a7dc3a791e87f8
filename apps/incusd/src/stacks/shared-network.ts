import { isRestrictedProject } from '@incus/api/projects/project-restrictions.js';
import { SHARED_NETWORK_KEY, type SharedNetwork, STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { Caller } from '../core/access/caller.js';
import { mayRequest } from '../projects/stacks/request-rights.js';
import { objectsOfStacks } from '../projects/stacks/stack-objects.js';
import { serviceNameOf } from '../projects/stacks/stack-layout.js';
import type { Service } from '../projects/stacks/stack-services.js';
import { describedNameOf } from '../projects/stacks/stack-marks.js';

/** For a stack without networks of its own. @returns Undefined if its instances must have the names of their services */
export function sharedNetworkOf(view: View, caller: Caller, services: readonly Service[]): SharedNetwork | undefined {
  const isOffered = isRestrictedProject(getProject(view, caller.project).config);
  if (services.length === 0 ? !isOffered : !services.some(({ instance }) => SHARED_NETWORK_KEY in instance.config)) return undefined;
  return {
    instances: Object.fromEntries(services.map(({ instance }) => [serviceNameOf(instance), describedNameOf(instance)])),
    taken: objectsOfStacks(view, `${caller.project}/${STACK_SET_PREFIX}`, ['instance'])
      .filter((one) => mayRequest(view, caller, 'GET', one))
      .map(({ name }) => name),
  };
}
