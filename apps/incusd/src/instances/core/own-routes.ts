/** Which routes an instance gets from configuration that was not written for it today: that of a source, a snapshot or a backup. */
import { randomUUID } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { routeName, ROUTES_KEY, ROUTES_MAX, routesExcept, routesOf, type RouteSpec, withRoutes } from '@incus/api/ingress/route-config.js';
import { isLocking, type Lock, lockIn } from '@incus/api/ingress/route-locks.js';
import { LOCK_OPTIONS, mergedOptions, type RouteOptions } from '@incus/api/ingress/route-options.js';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { HostRules } from '@incus/db/repositories/admission/route-claims.js';
import { findFormerRoute, lockSourcesOf } from '@incus/db/repositories/ingress/former-routes.repository.js';
import { routeClaimsOfProject } from '@incus/db/repositories/ingress/routes.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { isHeldByAnother } from '@incus/db/repositories/networks/nic-addresses.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { sharedHostRefusal } from '../../core/access/route-rights.js';
import { findStack, type Written } from '@incus/db/repositories/stacks/stacks.repository.js';
import type { Rewind } from './policy-rewinds.js';

export interface LostRoute {
  readonly name: string;
  readonly reason: string;
}

export interface RoutedConfig {
  readonly config: ConfigMap;
  readonly lostRoutes: readonly LostRoute[];
}

interface Taker {
  readonly project: string;
  /** Whether it may share a route that a different instance has now. */
  readonly mayShare: boolean;
}

const lost = (routes: readonly RouteSpec[], reason: string): LostRoute[] => routes.map((route) => ({ name: routeName(route), reason }));

const isOfOtherInstance = (view: View, { 'volatile.uuid': uuid }: ConfigMap, id?: number): boolean =>
  uuid !== undefined && isHeldByAnother(view, 'volatile.uuid', uuid, id);

/** Clients send the configuration of the source along, so only routes that the source lacks are the user's. */
export function routesForCopy(config: ConfigMap, source: ConfigMap): RoutedConfig {
  const own = routesExcept(routesOf(config), routesOf(source));
  return {
    config: withRoutes(config, own),
    lostRoutes: lost(routesExcept(routesOf(config), own), 'A copy does not take the routes of its original'),
  };
}

const haveSameRoutes = (one: ConfigMap, other: ConfigMap): boolean => isDeepStrictEqual(routesOf(one), routesOf(other));

/** A random ID, a space, and the routes of the source. The ID differs from that of a mark which the source itself has. */
const REFRESH_KEY = 'volatile.ingress.refresh';

/** A copy on a different server has the UUID of its source. Edits of the copy carry this mark, and the PUT that ends a refresh does not. */
export function refreshMark({ config, source }: InstancesPost, target: ConfigMap = {}): ConfigMap {
  const endsWithPut = source.type === 'migration' && source.refresh === true && source.x_refresh_config !== true;
  const routes = config[ROUTES_KEY] ?? '';
  if (!endsWithPut || !config['volatile.uuid'] || haveSameRoutes(config, target)) return {};
  return { [REFRESH_KEY]: `${randomUUID()} ${routes}` };
}

/** After a refresh, the stock client stores the whole configuration of the source in the copy. */
export function withOwnRoutes<Put extends { readonly config: ConfigMap }>(view: View, put: Put, own: InstanceRecord): Put {
  const isSame = (key: string): boolean => put.config[key] === own.config[key];
  if (haveSameRoutes(put.config, own.config)) return put;
  const markedRoutes = own.config[REFRESH_KEY]?.replace(/^\S+ /, '');
  const endsRefresh = markedRoutes !== undefined && !isSame(REFRESH_KEY) && markedRoutes === (put.config[ROUTES_KEY] ?? '');
  if (!endsRefresh && (isSame('volatile.uuid') || !isOfOtherInstance(view, put.config, own.id))) return put;
  return { ...put, config: withRoutes(put.config, routesOf(own.config)) };
}

const REMOVED = 'It was removed. Add it again with "incus route add"';

/** For a new instance from an export, a backup, a pool or a different server. Beside its original it is a copy. */
export function routesForArrival(view: View, caller: Caller, config: ConfigMap, taker: Taker): RoutedConfig {
  if (config[ROUTES_KEY] && isOfOtherInstance(view, config)) return routesForCopy(config, config);
  const routes = routesOf(config);
  // Validation refuses a list that is too long.
  const removed = routes.length > ROUTES_MAX ? [] : routes.filter((route) => findFormerRoute(view, taker.project, route)?.isRemoved);
  const wanted = removed.length === 0 ? config : withRoutes(config, routesExcept(routes, removed));
  const result = withAvailableRoutes(view, caller, wanted, taker);
  return { ...result, lostRoutes: [...result.lostRoutes, ...lost(removed, REMOVED)] };
}

/**
 * For the restore of a snapshot, or of a backup in place. The instance keeps its routes and their locks, with the ports and the other
 * options of `config`. The rollback of a stack also undoes what the files of its update have added and removed.
 */
export function routesForRollback(view: View, caller: Caller, config: ConfigMap, instance: InstanceRecord, rewind: Rewind): RoutedConfig {
  const mark = instance.config[APPLY_KEYS.set] ?? '';
  const present = routesOf(instance.config);
  const later = routesExcept(present, routesOf(config));
  const gone = routesExcept(routesOf(config), present);
  const files = mark !== '' && (rewind === 'rollback' || rewind === 'everything') ? writtenRoutes(view, mark) : undefined;
  const applied = files === undefined ? [] : later.filter((route) => files.now === undefined || isWritten(route, files.now));
  const wasDropped = (route: RouteSpec): boolean => isWritten(route, files?.before) && !isWritten(route, files?.now);
  const removed = rewind === 'everything' ? [] : gone.filter((route) => !wasDropped(route));
  const earlier = routesExcept(routesOf(config), removed).map((route) => {
    const now = present.find((one) => routeName(one) === routeName(route));
    return now === undefined ? route : { ...route, options: withPresentLock(route.options ?? {}, now.options ?? {}, rewind) };
  });
  const wanted = withRoutes(config, [...earlier, ...routesExcept(later, applied)]);
  const result = withAvailableRoutes(view, caller, wanted, { project: instance.project, mayShare: mark !== '' }, instance);
  return { ...result, lostRoutes: [...result.lostRoutes, ...lost(applied, 'It was added later'), ...lost(removed, REMOVED)] };
}

/** Even a rewind of policy lifts no lock, and brings back no password that was replaced. */
function withPresentLock(earlier: RouteOptions, present: RouteOptions, rewind: Rewind): RouteOptions {
  const staying = LOCK_OPTIONS.filter((option) => rewind !== 'everything' || isLocking(option, present[option]));
  return { ...earlier, ...Object.fromEntries(staying.map((option) => [option, present[option] ?? ''])) };
}

const isWritten = (route: RouteSpec, written: Written | undefined): boolean => written?.routes?.includes(routeName(route)) === true;

/** What the files of a stack say of an instance, now and at the checkpoint that is being restored. @param mark `PROJECT/SET LINK` */
function writtenRoutes(view: View, mark: string): Readonly<Record<'now' | 'before', Written | undefined>> {
  const [, project = '', set = '', link = ''] = /^([^/]+)\/(.+) (\S+)$/.exec(mark) ?? [];
  const stack = findStack(view, project, set);
  return { now: stack?.written[link], before: stack?.checkpoints.open?.written[link] };
}

/** It is newer than the lock that a route brings along. */
const lockOfName = (view: View, project: string, route: RouteSpec): Lock =>
  lockIn(mergedOptions(lockSourcesOf(view, project, route.host).filter((source) => routeName(source) === routeName(route))));

/** Leaves out the routes that would be refused, so that no name blocks the data. */
function withAvailableRoutes(
  view: View,
  caller: Caller,
  config: ConfigMap,
  { project, mayShare }: Taker,
  own?: InstanceRecord,
): RoutedConfig {
  const wanted = routesOf(config);
  const added = routesExcept(wanted, routesOf(own?.config));
  // Validation refuses a list that is too long.
  if (added.length === 0 || added.length > ROUTES_MAX) return { config, lostRoutes: [] };
  const rules = new HostRules(view);
  const limit = Number(getProject(view, project).config['limits.routes'] || Infinity);
  const ofOthers = routeClaimsOfProject(view, project).filter(({ instanceId }) => instanceId !== own?.id);
  let room = Math.min(ROUTES_MAX, limit - ofOthers.length) - (wanted.length - added.length);
  const obstacleOf = (route: RouteSpec): string | undefined => {
    const refusal =
      rules.refusal(project, route.host, own?.id) ??
      rules.lockRefusal(project, route.host, wanted) ??
      sharedHostRefusal(view, caller, project, route.host);
    if (refusal !== undefined) return refusal.message;
    if (!mayShare && ofOthers.some(({ host, path }) => host === route.host && path === route.path))
      return 'A different instance has it now';
    return room > 0 ? undefined : 'The limit of routes is reached';
  };
  const lostRoutes: LostRoute[] = [];
  for (const route of added) {
    const reason = obstacleOf(route);
    if (reason === undefined) room--;
    else lostRoutes.push({ name: routeName(route), reason });
  }
  const kept = wanted
    .filter((route) => !lostRoutes.some(({ name }) => name === routeName(route)))
    .map((route) => (added.includes(route) ? { ...route, options: { ...route.options, ...lockOfName(view, project, route) } } : route));
  return { config: withRoutes(config, kept), lostRoutes };
}

const REPORTED_MAX = 5;

export function reportLostRoutes({ warn }: Pick<Caller, 'warn'>, instance: string, routes: readonly LostRoute[]): void {
  const lines = routes
    .slice(0, REPORTED_MAX)
    .map(({ name, reason }) => `Route ${quote(name)} is left out of instance ${quote(instance)}: ${reason}`);
  if (routes.length > REPORTED_MAX) lines.push(`${routes.length - REPORTED_MAX} more are left out`);
  if (lines.length > 0) warn?.(lines.join('. '));
}
