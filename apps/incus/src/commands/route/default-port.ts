import { hasTlsBackend, httpPortsOf, routeName, routesOf, type RouteSpec } from '@incus/api/ingress/route-config.js';
import { IMAGE_PORTS_KEY } from '@incus/api/instances/oci-config.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';

/** For a route that was typed without a port. @param config Of its instance. */
export function defaultPort(config: ConfigMap, route: RouteSpec): number | undefined {
  const present = routesOf(config).find((one) => routeName(one) === routeName(route));
  // TLS is not on port 80.
  if (present !== undefined && !(present.port === 80 && hasTlsBackend(route))) return present.port;
  if (hasTlsBackend(route) || route.options?.redirect || route.options?.to) return undefined;
  const exposed = httpPortsOf(config[IMAGE_PORTS_KEY] ?? '');
  if (exposed.length > 1)
    throw new Error(`The image exposes the ports ${exposed.join(', ')}. Name the one for HTTP, as in ${routeName(route)}:${exposed[0]}`);
  return exposed[0] ?? 80;
}
