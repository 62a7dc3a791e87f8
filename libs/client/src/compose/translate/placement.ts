/** Where the services of a stack may run in a cluster. */
import type { ApplyObject } from '@incus/api/server/apply.js';
import { hostPathsOf, pinOf } from '@incus/api/server/stack.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { given } from './known-keys.js';
import { shortened, type Stack } from './stack.js';

export interface Placed {
  readonly object: ApplyObject;
  /** Its networks that do not reach across members. */
  readonly bridges: readonly string[];
}

const isPinned = ({ object }: Placed): boolean => pinOf(object.devices) !== undefined;

/** What a service has on its member, each as a path. Two services share one if it is, or contains, one of the other. */
function holdingsOf({ object, bridges }: Placed, { server }: Stack): string[] {
  const volumes = Object.values(object.devices).flatMap(({ pool, source }) =>
    pool && source && !server.sharedPools.includes(pool) ? [`volume/${pool}/${source.split('/')[0]}`] : [],
  );
  const paths = hostPathsOf(object.devices).filter((path) => path !== '/');
  const namespace = object.config['oci.network'] ?? `instance:${object.name}`;
  return [...volumes, ...paths, ...bridges.map((name) => `bridge/${name}`), namespace].map((holding) => `${holding}/`);
}

function groupsOf(services: readonly Placed[], stack: Stack): Placed[][] {
  const holdings = new Map(services.map((service) => [service, holdingsOf(service, stack)]));
  const share = (a: Placed, b: Placed): boolean =>
    holdings.get(a)!.some((one) => holdings.get(b)!.some((other) => one.startsWith(other) || other.startsWith(one)));
  let groups: Placed[][] = [];
  for (const service of services) {
    const joined = groups.filter((group) => group.some((other) => share(service, other)));
    groups = [...groups.filter((group) => !joined.includes(group)), [...joined.flat(), service]];
  }
  return groups;
}

/** The keys for each instance, by its name. */
export function placementKeys(services: readonly Placed[], stack: Stack): ReadonlyMap<string, ConfigMap> {
  if (!stack.server.isClustered || stack.layout.places_services) return new Map();
  // A stack moves and fails over as one. The services of an earlier release may be spread over the members already.
  const groups = stack.layout.own_networks ? [services] : groupsOf(services, stack);
  const entries = groups.flatMap((group) => {
    const isWhole = stack.layout.own_networks || group.some(({ bridges }) => bridges.length > 0);
    const names = group.map(({ object }) => object.name).sort();
    const label = isWhole ? stack.name : group.length > 1 ? `${stack.name}.${names[0]}` : undefined;
    const config = given({
      ...(label === undefined
        ? {}
        : { 'placement.label': shortened(stack, label), 'placement.policy': 'together', 'placement.enforcement': 'required' }),
      'cluster.evacuate': !group.some(isPinned) && 'refresh-migrate',
    });
    return names.map((name) => [name, config] as const);
  });
  return new Map(entries);
}
