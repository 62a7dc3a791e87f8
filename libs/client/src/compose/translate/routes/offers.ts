/** Which routers a route can replace, without publishing anything that their proxy protected. */
import { hostsOverlap, isPassthrough, parseRoute, routeName, type RouteSpec, withPort } from '@incus/api/ingress/route-config.js';
import { givenOptions, ROUTE_OPTIONS } from '@incus/api/ingress/route-options.js';
import { routeProblem } from '@incus/api/ingress/route-rules.js';
import { quote } from '@incus/api/values/go-text.js';
import type { RoutedMatch, Router } from './router.js';
import { routeItemText } from './written-routes.js';

/** Errs towards true: applications may ignore the case of a path, and Traefik's prefixes are not whole segments. */
export const overlaps = ({ matches }: Router, route: RouteSpec): boolean =>
  matches.some(({ host, path }) => {
    const a = path.toLowerCase();
    const b = route.path.toLowerCase();
    return (host === '' || hostsOverlap(host, route.host)) && (a.startsWith(b) || b.startsWith(a));
  });

export const isProtected = ({ restriction, login, allow }: Router): boolean => (restriction ?? login ?? allow) !== undefined;

/** The protection of a router that a route of `x-incus` does not have. */
export function lackedProtection({ restriction, login, allow }: Router, { options = {} }: RouteSpec): string | undefined {
  if (restriction !== undefined) return restriction;
  if (login !== undefined && !options.password) return `it has the middleware ${quote(login.middleware)}. Add the option password`;
  return allow !== undefined && !options.allow ? `it takes only visitors from ${allow}. Add the option allow` : undefined;
}

function routeOf({ host, path, options = {} }: RoutedMatch, port: number | undefined): RouteSpec | string {
  if (port === undefined && !options.redirect) return 'the service has several ports';
  const parsed = parseRoute(withPort(`${host}${path}`, options.redirect ? undefined : port));
  if (typeof parsed === 'string') return parsed;
  const route = { ...parsed, options };
  const errors = givenOptions(options).map((name) => ROUTE_OPTIONS[name].check(options[name] ?? ''));
  return errors.find((error) => error !== undefined) ?? routeProblem(route, [route], 'instance') ?? route;
}

/** Without regard to its login. */
function equalRoutes({ matches, port, obstacle }: Router): RouteSpec[] | string {
  if (obstacle !== undefined) return obstacle;
  if (matches.some(({ host, isPlain }) => !isPlain || !/^[^/]+$/.test(host))) return 'its rule is not a Host with an optional PathPrefix';
  const routes = matches.map((match) => routeOf(match, port));
  return routes.find((route) => typeof route === 'string') ?? routes.filter((route) => typeof route !== 'string');
}

const toWrite = (routes: readonly RouteSpec[]): string => `x-incus: { routes: [${routes.map(routeItemText).join(', ')}] }`;

function ownRoutes(router: Router): RouteSpec[] | string {
  const { restriction, login } = router;
  if (restriction !== undefined) return restriction;
  const routes = equalRoutes(router);
  if (login === undefined) return routes;
  const reason = `it has the middleware ${quote(login.middleware)}, whose password hashes a route cannot check`;
  if (typeof routes === 'string') return `${reason}, and ${routes}`;
  const locked = routes.map((route) => ({ ...route, options: { ...route.options, password: `${login.user}:\${PASSWORD}` } }));
  return `${reason}. Put the password itself into .env as PASSWORD, and write ${toWrite(locked)}`;
}

const hasSameOptions = (a: RouteSpec, b: RouteSpec): boolean =>
  givenOptions({ ...a.options, ...b.options }).every((name) => a.options?.[name] === b.options?.[name]);

/** Why a route of `router` cannot stand beside one of `other` that it overlaps. */
function conflictOf(router: Router, route: RouteSpec, other: Router, theirs: RouteSpec): string | undefined {
  const isPreferred = (other.priority ?? 0) > (router.priority ?? 0);
  const isInside = theirs.host === route.host && route.path !== theirs.path && route.path.startsWith(theirs.path);
  // Traefik's prefix `/admin` also protects `/admin.php`, and a route for it does not.
  if (other.allow !== undefined && other.allow !== router.allow && !(isInside && (router.priority ?? 0) > (other.priority ?? 0)))
    return `it would also publish requests of ${other.title}, which takes only some visitors`;
  if (theirs.host !== route.host) return undefined;
  const elsewhere = `${other.title} sends the same requests elsewhere`;
  if (isPassthrough(route) !== isPassthrough(theirs)) return elsewhere;
  if (isInside ? !isPreferred : route.path !== theirs.path) return undefined;
  if (other.balancer !== router.balancer || other.port !== router.port) return elsewhere;
  const isAlike = hasSameOptions(route, theirs) || other.isHttpOnly !== router.isHttpOnly;
  return isAlike ? undefined : `${other.title} has different middleware for the same requests`;
}

/** @returns The routes of a router, or why it has none */
export function offersOf(router: Router, all: readonly Router[]): RouteSpec[] | string {
  const routes = ownRoutes(router);
  if (typeof routes === 'string') return routes;
  const ofHttps = new Set<string>();
  for (const other of all.filter((one) => one !== router && routes.some((route) => overlaps(one, route)))) {
    const others = ownRoutes(other);
    if (typeof others === 'string') return `it would also publish requests of ${other.title}`;
    for (const theirs of others) {
      const touched = routes.filter((route) => overlaps({ ...other, matches: [{ ...theirs, isPlain: true }] }, route));
      const conflict = touched.map((route) => conflictOf(router, route, other, theirs)).find((one) => one !== undefined);
      if (conflict !== undefined) return conflict;
      if (other.isHttpOnly !== true && other.service === router.service) ofHttps.add(routeName(theirs));
    }
  }
  // A route serves HTTPS, so it takes the middleware of the router for HTTPS.
  return router.isHttpOnly === true ? routes.filter((route) => !ofHttps.has(routeName(route))) : routes;
}
