/** Reads `x-incus.routes`. */
import { formatRoutes, hasTlsBackend, routesError, type RouteSpec } from '@incus/api/ingress/route-config.js';
import {
  givenOptions,
  ROUTE_OPTION_NAMES,
  ROUTE_OPTIONS,
  type RouteOptionName,
  type RouteOptions,
} from '@incus/api/ingress/route-options.js';
import { listItemsOf } from '@incus/api/ingress/value-parts.js';
import { routeProblem } from '@incus/api/ingress/route-rules.js';
import { quote } from '@incus/api/values/go-text.js';
import { parseTypedRoute } from '../../../typed-route.js';
import type { YamlValue } from '../../yaml-value.js';
import { given, requireKnownKeys } from '../known-keys.js';
import { onlyPortOf, tcpPortsOf, tlsPortOf } from './router.js';

/** A variable that is not set must not open the route. */
const NEVER_EMPTY: readonly RouteOptionName[] = ['allow', 'password'];

const itemsOf = (value: YamlValue): readonly YamlValue[] => (value.kind === 'list' ? value.items() : [value]);

/** An entry of a map is a line too. Passwords keep their spaces. */
function linesIn(value: YamlValue, separator: string): string[] {
  if (value.kind === 'list') return value.items().flatMap((item) => linesIn(item, separator));
  if (value.kind === 'map') return Object.entries(value.textMap()).map((pair) => pair.join(separator));
  return value.text().match(/[^\r\n]+/g) ?? [];
}

function optionText(name: RouteOptionName, value: YamlValue): string {
  switch (ROUTE_OPTIONS[name].type) {
    case 'bool':
      return value.flag() ? 'true' : '';
    case 'list':
      return itemsOf(value)
        .flatMap((item) => listItemsOf(item.text()))
        .join(',');
    case 'lines':
      return linesIn(value, name === 'password' ? ':' : ': ').join('\n');
    case 'text':
      return value.text();
  }
}

function optionsIn(item: YamlValue): RouteOptions {
  requireKnownKeys(item, ['route', ...ROUTE_OPTION_NAMES]);
  if (!item.entries().has('route')) item.fail('expected the key "route", as in { route: shop.example.com:3000, allow: private }');
  const pairs = ROUTE_OPTION_NAMES.filter((name) => item.entries().has(name)).map((name) => {
    const value = item.get(name);
    const text = optionText(name, value);
    if (text === '' && NEVER_EMPTY.includes(name)) value.fail('it is empty. Give it a value, or remove it');
    if (text === '') return [name, text] as const;
    const error = ROUTE_OPTIONS[name].check(text);
    return error === undefined ? ([name, text] as const) : value.fail(error);
  });
  return given(Object.fromEntries(pairs));
}

/** Without ports in the file, the server chooses. A redirect has no backend. */
function withDefaultPort(route: RouteSpec, service: YamlValue): RouteSpec | undefined {
  if (route.port !== undefined || tcpPortsOf(service).length === 0 || givenOptions(route.options).includes('redirect')) return route;
  const port = hasTlsBackend(route) ? tlsPortOf(service, route.options?.http_port) : onlyPortOf(service);
  return port === undefined ? undefined : { ...route, port };
}

function routesIn(item: YamlValue, service: YamlValue): RouteSpec[] {
  const value = item.kind === 'map' ? item.get('route') : item;
  const options = item.kind === 'map' ? optionsIn(item) : {};
  return listItemsOf(value.text()).map((text) => {
    const route = parseTypedRoute(text);
    if (typeof route === 'string') return value.fail(route);
    return (
      withDefaultPort({ ...route, options }, service) ??
      value.fail(`the service has several ports. Name one, as in ${quote(`${text}:8080`)}`)
    );
  });
}

/** A password stays as it is written, because a new salt would be a change in every plan. @throws Error that names the file and the line */
export function writtenRoutes(service: YamlValue): RouteSpec[] {
  const value = service.get('x-incus').get('routes');
  const written = itemsOf(value).flatMap((item) => routesIn(item, service).map((route) => ({ item, route })));
  const routes = written.map(({ route }) => route);
  const error = routesError(formatRoutes(routes));
  if (error !== undefined) value.fail(error);
  for (const { item, route } of written) {
    const problem = routeProblem(route, routes, 'instance');
    if (problem !== undefined) item.fail(problem);
  }
  return routes;
}

/** The item of `x-incus.routes` for a route. */
export function routeItemText(route: RouteSpec): string {
  const options = givenOptions(route.options).map((name) => {
    const isBool = ROUTE_OPTIONS[name].type === 'bool';
    return `${name}: ${isBool ? 'true' : JSON.stringify(route.options?.[name])}`;
  });
  return `{ ${[`route: ${JSON.stringify(formatRoutes([route]))}`, ...options].join(', ')} }`;
}
