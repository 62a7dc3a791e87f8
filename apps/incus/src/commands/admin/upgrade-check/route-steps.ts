/** The upgrade steps that concern routes. */
import { hasOutsideTls, isPassthrough, routeName, routesOf, wildcardOf } from '@incus/api/ingress/route-config.js';
import { inheritanceAmong, isLocking } from '@incus/api/ingress/route-locks.js';
import { weakPasswordError } from '@incus/api/ingress/route-passwords.js';
import type { ServerFacts } from './server-facts.js';

/** With the options that they have themselves. */
const storedRoutes = ({ config, instances }: ServerFacts) =>
  [config, ...instances.map((one) => one.config)].flatMap((keys) => routesOf(keys));

export function routesBelowLocks(facts: ServerFacts): string[] {
  const byHost = Map.groupBy(storedRoutes(facts), ({ host }) => host);
  const texts = [...byHost].flatMap(([host, routes]) => {
    const inheritedBy = inheritanceAmong([...routes, ...(byHost.get(wildcardOf(host)) ?? [])]);
    return routes.flatMap((route) => inheritedBy(route).from.map((name) => `route ${routeName(route)}, below ${name}`));
  });
  return [...new Set(texts)];
}

export const weakRoutePasswords = (facts: ServerFacts): string[] =>
  storedRoutes(facts).flatMap((route) => (weakPasswordError(route.options?.password ?? '') ? `route ${routeName(route)}` : []));

export const routesWithVisitorLists = ({ routes }: ServerFacts): string[] =>
  routes.flatMap(({ name, options }) => (isLocking('allow', options?.allow) ? `route ${name}` : []));

export const routesWithOutsideTls = ({ config }: ServerFacts): string[] =>
  routesOf(config).flatMap((route) => (hasOutsideTls(route) && !isPassthrough(route) ? `route ${routeName(route)}` : []));
