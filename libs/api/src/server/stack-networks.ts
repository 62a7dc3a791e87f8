import { isRestrictedProject, listed } from '../projects/project-restrictions.js';
import type { ConfigMap } from '../values/config-map.js';
import { APPLY_KEYS } from './apply.js';
import { STACK_SET_PREFIX } from './stack.js';

interface Configured {
  readonly name: string;
  readonly config: ConfigMap;
}

/** The network of a stack is closed to restricted projects other than the stack's own, unless their list names it. */
export function isClosedStackNetwork(network: Configured, project: Configured): boolean {
  const [owner, set = ''] = (network.config[APPLY_KEYS.set] ?? '').split('/');
  if (!set.startsWith(STACK_SET_PREFIX) || owner === project.name || !isRestrictedProject(project.config)) return false;
  return !listed(project.config, 'restricted.networks.access').includes(network.name);
}
