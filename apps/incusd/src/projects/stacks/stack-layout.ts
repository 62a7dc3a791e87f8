import { invalid } from '@incus/base/fault.js';
import { APPLY_KEYS, type ApplyObject } from '@incus/api/server/apply.js';
import { SERVICE_KEY, SHARED_NETWORK_KEY } from '@incus/api/server/stack.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import type { View } from '@incus/db/store/store.js';
import { objectsOfStacks } from './stack-objects.js';
import { describedNameOf } from './stack-marks.js';
import { markOf } from './object-names.js';
import type { StackDisk } from '@incus/api/server/stack-data.js';

export interface NamedService {
  readonly name: string;
  readonly config: ConfigMap;
}

export const serviceNameOf = (service: NamedService): string => service.config[SERVICE_KEY] ?? describedNameOf(service);

/** The volumes and host paths of a service, on the disks that are named after the mounts of its Compose file. */
export const disksOfService = (service: NamedService & { readonly devices?: DevicesMap }): StackDisk[] =>
  Object.entries(service.devices ?? {}).flatMap(([name, { path = '', pool = '', source = '', 'source.backup': backup = '' }]) =>
    name.startsWith('disk-') && (pool !== '' || source.startsWith('/'))
      ? [{ service: serviceNameOf(service), path, pool, source, backup }]
      : [],
  );

/** On the default profile's network, as release 0.2.0 made them all. */
export const isPlainService = (service: NamedService): boolean =>
  SHARED_NETWORK_KEY in service.config || serviceNameOf(service) === describedNameOf(service);

/** A second instance of a service would write to the same volumes. @throws Fault `invalid` */
export function refuseSecondService(view: View, prefix: string, objects: readonly ApplyObject[]): void {
  for (const { name, mark } of objectsOfStacks(view, prefix, ['instance'])) {
    const twin = objects.find((one) => one.name !== name && markOf(prefix, one) === mark);
    if (twin === undefined) continue;
    throw invalid(
      `Nothing was changed. The instance ${twin.name} of the stack was renamed to ${name}. Rename it back, or take it out of the stack with "incus config unset ${name} ${APPLY_KEYS.set}"`,
    );
  }
}
