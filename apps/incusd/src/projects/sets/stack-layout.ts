import { invalid } from '@incus/base/fault.js';
import type { ApplyObject } from '@incus/api/server/apply.js';
import { SERVICE_KEY } from '@incus/api/server/stack.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import type { View } from '@incus/db/store/store.js';
import { objectsOfSets } from './set-objects.js';

export interface NamedService {
  readonly name: string;
  readonly config: ConfigMap;
}

export const serviceNameOf = ({ name, config }: NamedService): string => config[SERVICE_KEY] ?? name;

/** Named as its service, and on the default profile's network, as release 0.2.0 made them all. */
export const isPlainService = (service: NamedService): boolean => serviceNameOf(service) === service.name;

/** A client of 0.2.0 would start each service a second time, under its plain name and on the same volumes. @throws Fault `invalid` */
export function requireSameLayout(view: View, prefix: string, objects: readonly ApplyObject[]): void {
  if (!objects.some((one) => one.kind === 'instance' && isPlainService(one))) return;
  const services = objectsOfSets(view, prefix, ['instance']).flatMap(({ id }) => findInstanceById(view, id) ?? []);
  if (!services.every(isPlainService)) throw invalid('This stack was created by a newer client. Upgrade yours to 0.3.0 or later');
}
