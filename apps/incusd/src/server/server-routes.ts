import { portOf, routeName, routesOf } from '@incus/api/ingress/route-config.js';
import { ROUTE_HELP, routeKeysError } from '@incus/api/ingress/route-rules.js';
import { ingressSettings } from '@incus/api/ingress/settings.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import { isListenedOn, listenersOf } from '@incus/drivers/haproxy/ingress/listeners.js';

/** Checks the routes in the server's own configuration. @param hostAddresses Those of this member. @throws Fault `invalid` */
export function checkServerRoutes(before: ConfigMap, after: ConfigMap, hostAddresses: readonly string[]): void {
  const error = routeKeysError(after, before, 'server');
  if (error !== undefined) throw invalid(error, ROUTE_HELP);
  const known = circularRoutes(before, hostAddresses);
  const circular = circularRoutes(after, hostAddresses).find((name) => !known.includes(name));
  if (circular !== undefined)
    throw invalid(`Route ${quote(circular)} would lead to the proxy itself. Name the port of its target`, ROUTE_HELP);
}

function circularRoutes(config: ConfigMap, hostAddresses: readonly string[]): string[] {
  const settings = ingressSettings(config);
  const listeners = settings === undefined ? [] : listenersOf(settings, '');
  return routesOf(config)
    .filter((route) => isListenedOn(listeners, { address: route.options?.to ?? '', port: portOf(route, '') }, hostAddresses))
    .map(routeName);
}
