/** The routes of a service: those of `x-incus`, and those that replace its published ports and what it asks of other proxies. */
import { routeKeys, routeName, ROUTES_KEY, routesOf, type RouteSpec } from '@incus/api/ingress/route-config.js';
import type { ApplyObject } from '@incus/api/server/apply.js';
import { ACCEPTED_ROUTES_KEY } from '@incus/api/server/stack.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Described, RouteOffer } from '../../described.js';
import type { YamlValue } from '../../yaml-value.js';
import { given } from '../known-keys.js';
import { servicesOf, type Stack } from '../stack.js';
import { coolifyRouters } from './coolify-routers.js';
import { lackedProtection, offersOf, overlaps } from './offers.js';
import { portOffers } from './port-offers.js';
import type { Router } from './router.js';
import { traefikRouters } from './traefik-routers.js';
import { writtenRoutes } from './written-routes.js';

export function routersOf(stack: Stack): Router[] {
  const services = servicesOf(stack);
  return [...traefikRouters(services), ...[...services].flatMap(([key, service]) => coolifyRouters(key, service))];
}

function writtenKeys(service: YamlValue, routers: readonly Router[], { files }: Stack): ConfigMap {
  const value = service.get('x-incus').get('routes');
  const routes = writtenRoutes(service);
  for (const router of routers)
    for (const route of routes.filter((one) => overlaps(router, one))) {
      const lack = lackedProtection(router, route);
      if (lack !== undefined)
        files.warn(value.problem(`${routeName(route)} is published without the protection of ${router.title}: ${lack}`));
    }
  return routeKeys(routes);
}

function routerOffers(key: string, routers: readonly Router[], { files }: Stack): RouteOffer[] {
  return routers
    .filter((router) => router.service === key)
    .flatMap((router) => {
      const routes = offersOf(router, routers);
      if (typeof routes !== 'string') return routes.map((route) => ({ ...route, source: router.title }));
      files.warn(router.origin.problem(`${router.title} is not offered as a route: ${routes}`));
      return [];
    });
}

const byName = (a: RouteSpec, b: RouteSpec): number => (routeName(a) < routeName(b) ? -1 : 1);

function withoutReplacedPorts(object: ApplyObject, offers: readonly RouteOffer[]): ApplyObject {
  const replaced = offers.flatMap(({ replaces = [] }) => replaces);
  return { ...object, devices: Object.fromEntries(Object.entries(object.devices).filter(([name]) => !replaced.includes(name))) };
}

function withAccepted(object: ApplyObject, offers: readonly RouteOffer[]): ApplyObject {
  const routes = [...routesOf(object.config), ...offers].sort(byName);
  const config = { ...object.config, ...routeKeys(routes), ...given({ [ACCEPTED_ROUTES_KEY]: routes.map(routeName).join(',') }) };
  return withoutReplacedPorts({ ...object, config }, offers);
}

/** An accepted offer stays as long as the file still makes it, and follows its changes. @throws Error that names the file and the line */
export function withServiceRoutes(
  key: string,
  object: ApplyObject,
  routers: readonly Router[],
  stack: Stack,
): Pick<Described, 'object' | 'offers'> {
  const service = stack.root.get('services').get(key);
  const written = service.get('x-incus').get('routes');
  const raw = service.get('x-incus').get('config').get(ROUTES_KEY);
  if (written.isGiven && raw.isGiven) raw.fail('the service has x-incus.routes too. Keep only that');
  if (written.isGiven || raw.isGiven)
    return { object: { ...object, config: { ...object.config, ...writtenKeys(service, routers, stack) } } };
  const { accepted = [], manual = [] } = stack.layout.routes?.find((one) => one.service === key) ?? {};
  const ofRouters = routerOffers(key, routers, stack);
  const ofPorts = portOffers({ key, service, devices: object.devices, offers: ofRouters }, routers, stack);
  const all = [...new Map([...ofRouters, ...ofPorts].map((offer) => [routeName(offer), offer])).values()].sort(byName);
  const among = (names: readonly string[]): RouteOffer[] => all.filter((offer) => names.includes(routeName(offer)));
  const byHand = among(manual);
  const taken = among(accepted).filter((offer) => !byHand.includes(offer));
  return {
    object: withAccepted(withoutReplacedPorts(object, byHand), taken),
    offers: all.filter((offer) => !byHand.includes(offer) && !taken.includes(offer)),
  };
}

export function withOffersAccepted({ offers = [], ...described }: Described): Described {
  return offers.length === 0 ? described : { ...described, object: withAccepted(described.object, offers) };
}
