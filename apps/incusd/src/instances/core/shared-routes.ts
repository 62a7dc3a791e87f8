/** Instances with the same route share its requests. Outside one stack, that is asked for or announced (decision 140). */
import { routeName, ROUTES_KEY, routesError, routesExcept, routesOf, type RouteSpec } from '@incus/api/ingress/route-config.js';
import { APPLY_KEYS, urlOfMark } from '@incus/api/server/apply.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { overlappingClaims, type RouteClaim } from '@incus/db/repositories/ingress/routes.repository.js';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { seesClaim } from '../../core/access/route-rights.js';

const NAMED_MAX = 3;

interface Routed {
  readonly project: string;
  readonly name: string;
  readonly config: ConfigMap;
}

export const claimsOfRoute = (view: View, project: string, route: RouteSpec): RouteClaim[] =>
  overlappingClaims(view, route.host).filter((claim) => claim.project === project && routeName(claim) === routeName(route));

/** Names only those that the caller may see. By name, because a stack creates its instances in any order. */
export function sharersText(caller: Caller, claims: readonly RouteClaim[]): string {
  const seen = claims
    .filter((claim) => seesClaim(caller, claim))
    .toSorted((one, other) => one.instance.localeCompare(other.instance))
    .slice(0, NAMED_MAX);
  if (seen.length === 0) return 'a different instance';
  const names = seen.map(({ instance }) => (instance === '' ? 'the server' : `instance ${quote(instance)}`)).join(', ');
  return seen.length < claims.length ? `${names} and others` : names;
}

export const sharingText = (caller: Caller, route: RouteSpec, others: readonly RouteClaim[]): string =>
  `Route ${quote(routeName(route))} is shared with ${sharersText(caller, others)}: each gets a part of its requests`;

/** `PROJECT/SET`. A copy has the mark of its source, which ends with a different name. */
function stackOf({ name, config }: Routed): string | undefined {
  const mark = config[APPLY_KEYS.set] ?? '';
  const url = urlOfMark(mark);
  const stack = mark.slice(0, -url.length - 1);
  return stack !== '' && url.split('?')[0]?.endsWith(`/${name}`) ? stack : undefined;
}

/** Warns of the routes that an instance gains and that instances outside its stack have. @param before Its former configuration. */
export function warnOfSharedRoutes(view: View, caller: Caller, instance: Routed, before: ConfigMap = {}): void {
  const value = instance.config[ROUTES_KEY];
  if (!value || value === before[ROUTES_KEY] || routesError(value) !== undefined) return;
  const stack = stackOf(instance);
  const isOutside = ({ instanceId, instance: name }: RouteClaim): boolean => {
    const other = stack === undefined ? undefined : findInstanceById(view, instanceId);
    return name !== instance.name && (other === undefined || stackOf(other) !== stack);
  };
  const texts = routesExcept(routesOf(instance.config), routesOf(before))
    .filter(({ options }) => !isTrue(options?.shared))
    .flatMap((route) => {
      const others = claimsOfRoute(view, instance.project, route).filter(isOutside);
      return others.length === 0 ? [] : [sharingText(caller, route, others)];
    });
  const rest = texts.length > NAMED_MAX ? [`${texts.length - NAMED_MAX} more routes are shared`] : [];
  if (texts.length > 0) caller.warn?.([...texts.slice(0, NAMED_MAX), ...rest].join('. '));
}
