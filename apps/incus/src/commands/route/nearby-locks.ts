/** The lists and passwords that the other routes of a host have. */
import { routeName, routesOf, type RouteSpec } from '@incus/api/ingress/route-config.js';
import { LOCK_OPTIONS, mergedOptions, type RouteOptions } from '@incus/api/ingress/route-options.js';
import type { Route } from '@incus/api/ingress/route.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { Instances } from '@incus/client/resources/instances.js';

/** An instance that joins a route gets its locks, so that they outlast the other instances. @param ofHost The present routes. */
export async function sharedLocks(client: IncusClient, ofHost: readonly Route[], name: string): Promise<RouteOptions> {
  const shared = ofHost.find((route) => route.name === name);
  if (shared === undefined || !LOCK_OPTIONS.some((option) => shared.options?.[option])) return {};
  const names = shared.backends.flatMap(({ instance }) => instance || []);
  const sharers = await Promise.all(names.map((instance) => new Instances(client).get(instance)));
  const options = mergedOptions(sharers.flatMap(({ config }) => routesOf(config).filter((route) => routeName(route) === name)));
  return Object.fromEntries(LOCK_OPTIONS.flatMap((option) => (options[option] ? [[option, options[option]]] : [])));
}

/** @returns A note if the route takes its requests from one that has a lock which it lacks. */
export function unlockedNote(ofHost: readonly Route[], added: Pick<RouteSpec, 'host' | 'path' | 'options'>): string | undefined {
  const isAbove = (route: Route): boolean =>
    route.name !== routeName(added) && (route.path === '/' || `${added.path}/`.startsWith(`${route.path}/`));
  const [above] = ofHost
    .filter(isAbove)
    .sort((a, b) => Number(b.host === added.host) - Number(a.host === added.host) || b.path.length - a.path.length);
  const lacking = LOCK_OPTIONS.filter((option) => (above?.options?.[option] ?? 'any') !== 'any' && !added.options?.[option]);
  if (above === undefined || lacking.length === 0) return undefined;
  return `${above.name} has ${lacking.map((option) => `--${option}`).join(' and ')}, and this route has not. Each route has its own options`;
}
