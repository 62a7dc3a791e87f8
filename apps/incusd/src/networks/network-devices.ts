import type { ConfigMap } from '@incus/api/config-map.js';
import { type InstanceRecord, listInstances } from '@incus/db/repositories/instances.repository.js';
import { effectiveProjectOf, listProjects } from '@incus/db/repositories/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import { DEFAULT_PROJECT } from '../access/caller.js';

interface NetworkName {
  readonly project: string;
  readonly name: string;
}

export interface NetworkDevice<Network> {
  readonly network: Network;
  readonly instance: InstanceRecord;
  readonly device: string;
  readonly nic: Readonly<ConfigMap>;
}

/** Interfaces of all instances on these networks. Projects can have networks of the same name; a `parent` is the default project's. */
export function devicesOn<Network extends NetworkName>(view: View, networks: readonly Network[]): NetworkDevice<Network>[] {
  const owners = new Map(listProjects(view).map((project) => [project.name, effectiveProjectOf(project, 'networks')]));
  return listInstances(view, undefined).flatMap((instance) =>
    Object.entries(instance.expandedDevices).flatMap(([device, nic]) => {
      if (nic['type'] !== 'nic') return [];
      const [project, name] = nic['network'] ? [owners.get(instance.project), nic['network']] : [DEFAULT_PROJECT, nic['parent']];
      const network = networks.find((one) => one.project === project && one.name === name);
      return network === undefined ? [] : [{ network, instance, device, nic }];
    }),
  );
}
