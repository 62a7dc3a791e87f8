/** Which routes and options fit together. */
import { invalid } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import { shellCommand } from '@incus/base/shell-command.js';
import type { ConfigMap } from '../values/config-map.js';
import { quote } from '../values/go-text.js';
import {
  coversHost,
  DEFAULT_HOST,
  hasOutsideTls,
  isPassthrough,
  optionKey,
  optionOfKey,
  routeName,
  ROUTES_KEY,
  routesExcept,
  routesOf,
  type RouteSpec,
} from './route-config.js';
import { CONSOLE_TARGET, givenOptions, isTargetOption, LOCK_OPTIONS, parseRedirect, type RouteOptionName } from './route-options.js';
import { isLocking, omittedLocks } from './route-locks.js';
import { weakPasswordError } from './route-passwords.js';
import { linesOf } from './value-parts.js';

export type RouteOwner = 'instance' | 'server';

/** The remedy of a refused route. */
export const ROUTE_HELP = because('invalid-value', `config.${ROUTES_KEY}`, {
  label: 'Show the options of routes',
  command: 'incus route add --help',
});

const OF_PASSTHROUGH: readonly RouteOptionName[] = ['http_port', 'proxy_protocol'];
const WITH_PASSTHROUGH: readonly RouteOptionName[] = ['passthrough', 'allow', 'shared', 'to', ...OF_PASSTHROUGH];
const WITHOUT_REDIRECT: readonly RouteOptionName[] = ['backend', 'strip_path', 'to'];

/** Whether an option can have an effect beside the route's `passthrough`, `redirect` and `to`. A form offers only those. */
export function fitsRoute(name: RouteOptionName, route: Omit<RouteSpec, 'port'>, owner: RouteOwner): boolean {
  const { redirect, to } = route.options ?? {};
  if (owner === 'server' ? name === 'shared' : isTargetOption(name)) return false;
  if (name === 'backend' && to === CONSOLE_TARGET) return false;
  if (name === 'backend_ca' || name === 'backend_name') return redirect === undefined && hasOutsideTls(route) && !isPassthrough(route);
  if (isPassthrough(route)) return WITH_PASSTHROUGH.includes(name);
  if (OF_PASSTHROUGH.includes(name) || (redirect !== undefined && WITHOUT_REDIRECT.includes(name))) return false;
  return name !== 'strip_path' || route.path !== '/';
}

function passthroughProblem(route: RouteSpec, all: readonly RouteSpec[]): string | undefined {
  const given = givenOptions(route.options);
  if (!isPassthrough(route)) {
    const idle = given.find((name) => OF_PASSTHROUGH.includes(name));
    return idle && `the option ${idle} needs passthrough`;
  }
  const unread = given.find((name) => !WITH_PASSTHROUGH.includes(name));
  if (unread !== undefined) return `the option ${unread} cannot be used with passthrough, because the proxy does not see the requests`;
  const isDivided = route.path !== '/' || all.some((other) => other !== route && other.host === route.host);
  return isDivided ? 'passthrough takes a whole host, so no route of that host can have a path' : undefined;
}

function redirectProblem({ host, path, options = {} }: RouteSpec): string | undefined {
  const to = parseRedirect(options.redirect ?? '');
  if (to === undefined) return undefined;
  const idle = givenOptions(options).find((name) => WITHOUT_REDIRECT.includes(name));
  if (idle !== undefined) return `the option ${idle} cannot be used with redirect`;
  const isSameHost = to.port === undefined && (host === to.host || (path !== '/' && coversHost(host, to.host)));
  return isSameHost && `${to.path}/`.startsWith(path === '/' ? path : `${path}/`) ? 'it would redirect to itself' : undefined;
}

function targetProblem({ port, options = {} }: RouteSpec, owner: RouteOwner): string | undefined {
  const { to: target, redirect, backend } = options;
  const ofServer = givenOptions(options).find(isTargetOption);
  if (owner === 'instance') return ofServer && `only a route of the server can have the option ${quote(ofServer)}`;
  if (!target && !redirect)
    return 'a route of the server needs the option "to" or "redirect". A route of an instance needs the name of that instance';
  return target === CONSOLE_TARGET && (port !== undefined || backend)
    ? 'the console takes neither a port nor the option backend'
    : undefined;
}

/** @param all The routes of the same owner. @returns What is wrong with the route as a whole. Each option has passed its own check. */
export function routeProblem(route: RouteSpec, all: readonly RouteSpec[], owner: RouteOwner): string | undefined {
  const problem =
    passthroughProblem(route, all) ??
    redirectProblem(route) ??
    targetProblem(route, owner) ??
    (route.path === '/' && givenOptions(route.options).includes('strip_path') ? 'it has no path that strip_path could remove' : undefined);
  if (!problem) return undefined;
  return `Route ${quote(routeName(route))}${route.host === DEFAULT_HOST ? ', which always passes TLS through,' : ''} is invalid: ${problem}`;
}

/** Whoever changes the host in the list of routes expects its lock to follow. @returns The key of that lock. */
function lockLeftBehind(config: ConfigMap, before: readonly RouteSpec[], after: readonly RouteSpec[]): string | undefined {
  const added = routesExcept(after, before);
  const lacking = LOCK_OPTIONS.filter((option) => added.some(({ options }) => !options?.[option] && !options?.redirect));
  return routesExcept(before, after)
    .flatMap((route) => lacking.map((option) => ({ option, key: optionKey(routeName(route), option) })))
    .find(({ option, key }) => isLocking(option, config[key]))?.key;
}

/**
 * For a request that replaces a whole configuration.
 * @param owner The arguments of `incus config set` that name the instance. None for the server.
 * @throws Fault `invalid`
 */
export function refuseOmittedLocks(config: ConfigMap, stored: ConfigMap, owner: readonly string[] = []): void {
  const [key] = omittedLocks(config, stored);
  if (key === undefined) return;
  throw invalid(
    `The key ${quote(key)} is missing, so its route would lose its lock. Keep the key, or give it an empty value to remove the lock`,
    because('choice-required', `config.${key}`, {
      label: 'Remove the lock',
      command: shellCommand('incus', 'config', 'set', ...owner, `${key}=`),
    }),
  );
}

const addedLines = (after: string | undefined, before: string | undefined): string =>
  linesOf(after)
    .filter((line) => !linesOf(before).includes(line))
    .join('\n');

/**
 * An option for a route that does not exist is refused, because its host may be misspelled.
 * @param stored The configuration before the change.
 */
export function routeKeysError(config: ConfigMap, stored: ConfigMap, owner: RouteOwner): string | undefined {
  const isChanged = (key: string): boolean => key.startsWith(ROUTES_KEY) && (config[key] ?? '') !== (stored[key] ?? '');
  const changed = Object.keys({ ...stored, ...config }).filter(isChanged);
  if (changed.length === 0) return undefined;
  const routes = routesOf(config);
  const names = new Set(routes.map(routeName));
  const orphan = changed.find((key) => key !== ROUTES_KEY && config[key] && !names.has(optionOfKey(key)?.name ?? ''));
  if (orphan !== undefined)
    return `The key ${quote(orphan)} belongs to no route. ${ROUTES_KEY} has ${[...names].slice(0, 5).join(', ') || 'none'}`;
  const passwords = changed.filter((key) => optionOfKey(key)?.option === 'password');
  const weak = passwords.map((key) => weakPasswordError(addedLines(config[key], stored[key]))).find((error) => error !== undefined);
  if (weak !== undefined) return weak;
  const leftBehind = lockLeftBehind(config, routesOf(stored), routes);
  if (leftBehind !== undefined)
    return `The key ${quote(leftBehind)} would lose its route, and a new route is open. Set that option for the new route, or unset the key`;
  return routes.map((route) => routeProblem(route, routes, owner)).find((problem) => problem !== undefined);
}
