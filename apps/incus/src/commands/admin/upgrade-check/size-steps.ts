/** The containers of restricted projects that can write past their sizes. */
import { isRootDisk } from '@incus/api/devices/devices.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { hasDiskLimit } from '@incus/api/projects/project-limits.js';
import { isRestrictedProject } from '@incus/api/projects/project-restrictions.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { ServerFacts } from './server-facts.js';

function tenantContainers({ instances, projects }: ServerFacts, isMeant: (container: Instance, project: ConfigMap) => boolean): Instance[] {
  const restricted = new Map(projects.filter(({ config }) => isRestrictedProject(config)).map(({ name, config }) => [name, config]));
  return instances.filter((instance) => {
    const project = restricted.get(instance.project);
    return instance.type === 'container' && project !== undefined && isMeant(instance, project);
  });
}

export const unlimitedContainers = (facts: ServerFacts): Instance[] =>
  tenantContainers(facts, ({ expanded_devices: devices }, project) => {
    const pool = Object.values(devices ?? {}).find(isRootDisk)?.['pool'] ?? '';
    return hasDiskLimit(project, pool) && facts.pools.some(({ name, driver }) => name === pool && driver === 'dir');
  });

export const containersWithSubvolumes = (facts: ServerFacts): Instance[] =>
  facts.pools.some(({ driver }) => driver === 'btrfs') ? tenantContainers(facts, ({ status }) => status !== 'Stopped') : [];
