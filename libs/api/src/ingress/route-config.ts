/** The routes of an instance, as its configuration has them. Only what this file accepts reaches the proxy. */
import { parseIp } from '../values/address.js';
import { isTrue, quote } from '../values/go-text.js';
import type { Check } from '../values/value-checks.js';
import type { ConfigMap } from '../values/config-map.js';
import { isRouteOption, type RouteOptionName, type RouteOptions } from './route-options.js';
import { listItemsOf } from './value-parts.js';

export const ROUTES_KEY = 'ingress.routes';
export const ROUTES_MAX = 100;
/** Its route gets the TLS connections of all names that have no other. */
export const DEFAULT_HOST = '*';

export interface RouteSpec {
  /** In lower case. `*.example.com` stands for one label. */
  readonly host: string;
  /** `/`, or whole segments without a slash at the end. */
  readonly path: string;
  /** Where the backend serves. Undefined: {@link portOf} chooses. */
  readonly port: number | undefined;
  /** Undefined for a route that was read from its text alone. */
  readonly options?: RouteOptions;
}

const LABEL = /^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/;
const SEGMENT = /^(?!\.\.?$)[\w.~@+-]+$/;
const HOST_LENGTH_MAX = 253;
const PATH_LENGTH_MAX = 200;

const isPort = (port: number): boolean => Number.isInteger(port) && port >= 1 && port <= 65_535;

/** Takes a name in lower case, which may begin with `*.`. */
export const hostNameError: Check = (host) => {
  const labels = host.replace(/^\*\./, '').split('.');
  if (/^\d+$/.test(labels.at(-1) ?? '')) return `${quote(host)} is an address, not a host name`;
  if (host.length <= HOST_LENGTH_MAX && labels.every((label) => LABEL.test(label))) return undefined;
  return `${quote(host)} is not a host name: use letters, digits, hyphens and dots, and the xn-- form for other characters`;
};

/** The wildcard that covers a host. A wildcard, and a host without a dot, stay as they are. */
export const wildcardOf = (host: string): string => host.replace(/^[^.]+\./, '*.');

/** Whether a name or wildcard answers for a host, by the rule of TLS certificates. */
export const coversHost = (name: string, host: string): boolean => name === host || name === wildcardOf(host);

export const hostsOverlap = (a: string, b: string): boolean => coversHost(a, b) || coversHost(b, a);

/** What requests are matched by. Instances whose routes have the same name share the requests. */
export const routeName = ({ host, path }: Omit<RouteSpec, 'port'>): string => (path === '/' ? host : `${host}${path}`);

export function byRouteName<Spec extends Omit<RouteSpec, 'port'>>(routes: readonly Spec[]): Map<string, Spec[]> {
  const groups = new Map(routes.map((route): [string, Spec[]] => [routeName(route), []]));
  for (const route of routes) groups.get(routeName(route))?.push(route);
  return groups;
}

const NOT_HTTP = [22, 443, 8443];

/** The ports that may be meant by a route without one. @param exposed The value of `image.oci.ports`, which users can edit. */
export function httpPortsOf(exposed: string): number[] {
  const ports = [...new Set(exposed.split(',').map(Number))].filter((port) => isPort(port) && !NOT_HTTP.includes(port));
  return ports.includes(80) ? [80] : ports;
}

/** The only HTTP port that an image exposes, or else 80. */
export function imagePort(exposed: string): number {
  const [only = 80, ...others] = httpPortsOf(exposed);
  return others.length === 0 ? only : 80;
}

export const isPassthrough = ({ host, options }: Omit<RouteSpec, 'port'>): boolean => host === DEFAULT_HOST || isTrue(options?.passthrough);

export const hasTlsBackend = (route: Omit<RouteSpec, 'port'>): boolean =>
  isPassthrough(route) || route.options?.backend === 'https' || route.options?.backend === 'h2';

/** Whether its target speaks TLS, and is not the member that gets the request. Such a target is verified. */
export function hasOutsideTls(route: Omit<RouteSpec, 'port'>): boolean {
  const target = route.options?.to ?? '';
  return hasTlsBackend(route) && parseIp(target) !== undefined && !target.startsWith('127.') && target !== '::1';
}

/** @param exposed As for {@link imagePort}. */
export const portOf = (route: RouteSpec, exposed: string): number => route.port ?? (hasTlsBackend(route) ? 443 : imagePort(exposed));

export const withPort = (name: string, port: number | undefined): string => (port === undefined ? name : `${name}:${port}`);

export const formatRoutes = (routes: readonly RouteSpec[]): string =>
  routes.map((route) => withPort(routeName(route), route.port)).join(',');

/** `toLowerCase` would also turn the Kelvin sign into a `k`, which a search in SQL does not find. */
const lowerAscii = (text: string): string => text.replace(/[A-Z]+/g, (letters) => letters.toLowerCase());

/** Reads `HOST[/PATH][:PORT]`. @returns The route, or what is wrong with the text. */
export function parseRoute(text: string): RouteSpec | string {
  const [, name, rest = '', digits] = /^([^/:]+)(\/[^:]*)?(?::(\d{1,5}))?$/.exec(text) ?? [];
  if (name === undefined) return `${quote(text)} is not a route: write HOST[/PATH][:PORT], such as shop.example.com/api:8080`;
  const [host, path, port] = [
    lowerAscii(name).replace(/\.$/, ''),
    rest.replace(/\/$/, ''),
    digits === undefined ? undefined : Number(digits),
  ];
  if (port !== undefined && !isPort(port)) return `The port of route ${quote(text)} must be between 1 and 65535`;
  if (path.length > PATH_LENGTH_MAX) return `The path of route ${quote(text)} is longer than ${PATH_LENGTH_MAX} characters`;
  const wrong = path.split('/').find((segment, index) => index > 0 && !SEGMENT.test(segment));
  if (wrong !== undefined) return `The path of route ${quote(text)} cannot have the segment ${quote(wrong)}`;
  return (host === DEFAULT_HOST ? undefined : hostNameError(host)) ?? { host, path: path || '/', port };
}

/** The routes of a value that {@link routesError} has accepted. */
export const parseRoutes = (value = ''): RouteSpec[] =>
  listItemsOf(value)
    .map(parseRoute)
    .filter((route) => typeof route !== 'string');

/** Each option has a key of its own, so that a password can be hidden, and a client that knows no options keeps them. */
export const optionKey = (name: string, option: string): string => `${ROUTES_KEY}.${name}.${option}`;

export const isOptionKey = (key: string): boolean => key.startsWith(`${ROUTES_KEY}.`);

/** Reads `ingress.routes.NAME.OPTION`. The name is not checked. */
export function optionOfKey(key: string): { readonly name: string; readonly option: RouteOptionName } | undefined {
  const [, name, option = ''] = /^ingress\.routes\.(.+)\.(\w+)$/.exec(key) ?? [];
  return name !== undefined && isRouteOption(option) ? { name, option } : undefined;
}

/** With their options. */
export function routesOf(config: ConfigMap = {}): RouteSpec[] {
  const routes = parseRoutes(config[ROUTES_KEY]);
  if (routes.length === 0) return routes;
  const options = new Map<string, RouteOptions>();
  for (const [key, value] of Object.entries(config)) {
    const named = value === '' ? undefined : optionOfKey(key);
    if (named !== undefined) options.set(named.name, { ...options.get(named.name), [named.option]: value });
  }
  return routes.map((route) => ({ ...route, options: options.get(routeName(route)) ?? {} }));
}

/** The keys that give an instance these routes. */
export const routeKeys = (routes: readonly RouteSpec[]): ConfigMap =>
  Object.fromEntries(
    [
      [ROUTES_KEY, formatRoutes(routes)] as const,
      ...routes.flatMap((route) =>
        Object.entries(route.options ?? {}).map(([option, value]) => [optionKey(routeName(route), option), value] as const),
      ),
    ].filter(([, value]) => value !== ''),
  );

/** Compares hosts and paths, not ports. */
export function routesExcept<Spec extends RouteSpec>(routes: readonly Spec[], others: readonly RouteSpec[]): Spec[] {
  const names = new Set(others.map(routeName));
  return routes.filter((route) => !names.has(routeName(route)));
}

/** The value keeps its spelling if it has these routes already. A route without the field `options` keeps those that it has. */
export function withRoutes(config: ConfigMap, routes: readonly RouteSpec[]): ConfigMap {
  const present = routesOf(config);
  const optionsOf = (route: RouteSpec): RouteOptions =>
    route.options ?? present.find((one) => routeName(one) === routeName(route))?.options ?? {};
  const keys = routeKeys(routes.map((route) => ({ ...route, options: optionsOf(route) })));
  const spelling = config[ROUTES_KEY];
  if (spelling !== undefined && formatRoutes(routes) === formatRoutes(present)) keys[ROUTES_KEY] = spelling;
  const former = Object.keys(config).filter((key) => key === ROUTES_KEY || isOptionKey(key));
  if (former.length === Object.keys(keys).length && former.every((key) => config[key] === keys[key])) return config;
  return { ...Object.fromEntries(Object.entries(config).filter(([key]) => !former.includes(key))), ...keys };
}

export const routesError: Check = (value) => {
  const names = new Set<string>();
  for (const route of listItemsOf(value).map(parseRoute)) {
    if (typeof route === 'string') return route;
    if (names.has(routeName(route))) return `Route ${quote(routeName(route))} is listed twice`;
    names.add(routeName(route));
  }
  return names.size > ROUTES_MAX ? `An instance can have at most ${ROUTES_MAX} routes` : undefined;
};
