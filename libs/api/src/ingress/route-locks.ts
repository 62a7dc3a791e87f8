/** A lock is the password and the allowed addresses of a name. It covers all below that name (decision 155). */
import type { ConfigMap } from '../values/config-map.js';
import { byRouteName, optionKey, routeName, routesOf, type RouteSpec, wildcardOf } from './route-config.js';
import { LOCK_OPTIONS, mergedOptions, type RouteOptions } from './route-options.js';
import { routeUsersOf } from './route-passwords.js';
import { listItemsOf } from './value-parts.js';

export const ROUTE_LOCKS_EXTENSION = 'x_route_locks';

export type LockOption = (typeof LOCK_OPTIONS)[number];
export type Lock = Pick<RouteOptions, LockOption>;

/** A route, or a name that has had one. */
export type LockSource = Omit<RouteSpec, 'port'>;

/** `GET /1.0/x-route-locks`: the lock of a name that has no route at present. */
export interface KeptRouteLock {
  /** The host, and the path unless that is `/`. */
  readonly name: string;
  readonly project: string;
  /** Empty: none. */
  readonly allow: string;
  /** The names of those who have a password. */
  readonly users: readonly string[];
}

const allowsAny = (allow: string | undefined): boolean => listItemsOf(allow).includes('any');

/** False for the values that open a name: `allow=any` and `password=none`. */
export const isLocking = (option: LockOption, value = ''): boolean =>
  option === 'password' ? routeUsersOf(value).length > 0 : value !== '' && !allowsAny(value);

/** The options that refuse visitors. */
export const lockIn = (options: RouteOptions = {}): Lock =>
  Object.fromEntries(LOCK_OPTIONS.filter((option) => isLocking(option, options[option])).map((option) => [option, options[option]]));

export const hasLock = (options: RouteOptions | undefined): boolean => Object.keys(lockIn(options)).length > 0;

/** The path itself, and each above it up to `/`. */
export function pathsFrom(path: string): string[] {
  const segments = path.split('/').filter((segment) => segment !== '');
  return [...segments.map((_, at) => `/${segments.slice(0, segments.length - at).join('/')}`), '/'];
}

export interface Inheritance {
  readonly lock: Lock;
  /** The names that it comes from. */
  readonly from: readonly string[];
}

/**
 * For each option that a name lacks, the nearest name above it decides: its shorter paths, then those of its wildcard. `allow=any` takes
 * nothing from above.
 * @param sources Those of one project on a host and its wildcard. Of several with one name, the first that has an option decides.
 */
export function inheritanceAmong(sources: readonly LockSource[]): (route: LockSource) => Inheritance {
  const stating = sources.filter(({ options }) => LOCK_OPTIONS.some((option) => options?.[option]));
  const byName = new Map([...byRouteName(stating)].map(([name, same]) => [name, mergedOptions(same)]));
  return (route) => {
    const lock: Partial<Record<LockOption, string>> = {};
    const from = new Set<string>();
    const hosts = byName.size === 0 ? [] : [...new Set([route.host, wildcardOf(route.host)])];
    const undecided = new Set<LockOption>(LOCK_OPTIONS);
    for (const name of hosts.flatMap((host) => pathsFrom(route.path).map((path) => routeName({ host, path })))) {
      const options = byName.get(name) ?? {};
      for (const option of undecided) {
        const value = options[option];
        if (!value) continue;
        undecided.delete(option);
        if (name === routeName(route) || !isLocking(option, value)) continue;
        lock[option] = value;
        from.add(name);
      }
      if (allowsAny(options.allow)) break;
    }
    return { lock, from: [...from] };
  };
}

/** The keys that give a name this lock. */
export const lockKeys = (name: string, lock: Lock): ConfigMap =>
  Object.fromEntries(Object.entries(lock).map(([option, value]) => [optionKey(name, option), value]));

/** The keys and values of the locks in `present` whose routes stay in `wanted`. */
function locksOfStayingRoutes(wanted: ConfigMap, present: ConfigMap): [key: string, value: string][] {
  const staying = new Set(routesOf(wanted).map(routeName));
  return routesOf(present)
    .filter((route) => staying.has(routeName(route)))
    .flatMap((route) => Object.entries(lockKeys(routeName(route), lockIn(route.options))));
}

/** `wanted`, in which each route that stays has the locks of `present` about which `wanted` says nothing. */
export function withPresentLocks(wanted: ConfigMap, present: ConfigMap): ConfigMap {
  const kept = locksOfStayingRoutes(wanted, present).filter(([key]) => !wanted[key]);
  return kept.length === 0 ? wanted : { ...wanted, ...Object.fromEntries(kept) };
}

/** The keys of locks that `wanted` lacks although their routes stay. The server refuses that: `wanted` may be older than they are. */
export const omittedLocks = (wanted: ConfigMap, present: ConfigMap): string[] =>
  locksOfStayingRoutes(wanted, present).flatMap(([key]) => (wanted[key] === undefined ? key : []));

/** For an edit that has removed locks on purpose: `edited`, with an empty value for each. */
export const namingRemovedLocks = (edited: ConfigMap, present: ConfigMap): ConfigMap => ({
  ...edited,
  ...Object.fromEntries(omittedLocks(edited, present).map((key) => [key, ''])),
});
