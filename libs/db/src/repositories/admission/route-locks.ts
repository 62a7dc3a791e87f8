/**
 * The lock of a name is in the keys of the instances that have its route, and in `former_routes` while none has. The store hands it on at
 * the end of every transaction. See docs/decisions/0155-locks-belong-to-names.md.
 */
import { optionKey, routeName, ROUTES_KEY, routesExcept } from '@incus/api/ingress/route-config.js';
import { type Lock, lockIn, lockKeys } from '@incus/api/ingress/route-locks.js';
import { LOCK_OPTIONS, mergedOptions } from '@incus/api/ingress/route-options.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { CapturedChange } from '../../store/capture.js';
import type { CommitCheck, Tx, View } from '../../store/store.types.js';
import { deleteFormerRoute, findFormerRoute, putFormerRoute, storesFormerRoutes } from '../ingress/former-routes.repository.js';
import { overlappingClaims, type RouteClaim, routeClaimsOfInstance, SERVER_ID } from '../ingress/routes.repository.js';
import { patchInstanceConfig } from '../instances/instances.repository.js';
import { patchServerConfig } from '../server/server-config.repository.js';

function ownerOfRoutes({ table, before, after }: CapturedChange): number[] {
  const row = after ?? before;
  if (row?.['key'] !== ROUTES_KEY) return [];
  return [table === 'config' ? SERVER_ID : Number(row['instance_id'])];
}

export const LOCKS_STAY_WITH_NAMES: CommitCheck = {
  tables: ['instances_config', 'config'],
  run(before, tx, changes) {
    const owners = [...new Set(changes.flatMap(ownerOfRoutes))].map((id) => ({
      had: routeClaimsOfInstance(before, id),
      has: routeClaimsOfInstance(tx, id),
    }));
    for (const { had, has } of owners) for (const claim of routesExcept(had, has)) handOn(before, tx, claim);
    for (const { had, has } of owners) for (const claim of routesExcept(has, had)) takeOver(tx, claim);
  },
};

const sharersOf = (view: View, route: RouteClaim): RouteClaim[] =>
  overlappingClaims(view, route.host).filter((claim) => routeName(claim) === routeName(route));

const exists = (view: View, table: 'instances' | 'projects', id: number): boolean =>
  view.get(`SELECT 1 FROM ${table} WHERE id = ?`, id) !== undefined;

function patch(tx: Tx, id: number, keys: ConfigMap): void {
  if (Object.keys(keys).length === 0) return;
  if (id === SERVER_ID) patchServerConfig(tx, keys);
  else patchInstanceConfig(tx, id, keys);
}

/** What the route says itself stays. @param sharers All claims of one route. */
function give(tx: Tx, sharers: readonly RouteClaim[], lock: Lock): void {
  const stated = mergedOptions(sharers);
  const lacking = Object.fromEntries(Object.entries(lock).filter(([option]) => !Object.hasOwn(stated, option)));
  for (const sharer of sharers) patch(tx, sharer.instanceId, lockKeys(routeName(sharer), lacking));
}

/** @param ended As it was before the transaction. */
function handOn(before: View, tx: Tx, ended: RouteClaim): void {
  const isOfServer = ended.instanceId === SERVER_ID;
  const isRemoved = isOfServer || exists(tx, 'instances', ended.instanceId);
  const lock = lockIn(mergedOptions(sharersOf(before, ended)));
  const others = sharersOf(tx, ended);
  give(tx, others, lock);
  if (!storesFormerRoutes(tx)) return;
  if (others.length === 0 && exists(tx, 'projects', ended.projectId))
    putFormerRoute(tx, { ...ended, options: lock, isRemoved, isOfServer });
  // A key that outlasted its route would bring an old lock back.
  if (isRemoved) patch(tx, ended.instanceId, Object.fromEntries(LOCK_OPTIONS.map((option) => [optionKey(routeName(ended), option), ''])));
}

function takeOver(tx: Tx, claim: RouteClaim): void {
  const former = findFormerRoute(tx, claim.project, claim);
  if (former === undefined) return;
  give(tx, sharersOf(tx, claim), former.options);
  deleteFormerRoute(tx, former);
}
