import { routeName } from '@incus/api/ingress/route-config.js';
import { inheritanceAmong, isLocking, lockIn, type LockSource } from '@incus/api/ingress/route-locks.js';
import { mergedOptions } from '@incus/api/ingress/route-options.js';
import { ingressSettings, routeUrl } from '@incus/api/ingress/settings.js';
import type { ApplyObject, ApplyPlan } from '@incus/api/server/apply.js';
import { lockSourcesOf } from '@incus/db/repositories/ingress/former-routes.repository.js';
import { type RouteClaim, routeClaimsOfInstance } from '@incus/db/repositories/ingress/routes.repository.js';
import { findInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { readServerConfig, readSettings } from '@incus/db/repositories/server/server-config.repository.js';
import { type RoutePolicy, routePolicyOf, visitorsOf } from '../../../ingress/core/route-handling.js';
import type { Scene } from './scene.js';

/** The routes of the instances among these objects, which the caller must be allowed to see. */
export function routesOfObjects(scene: Scene, objects: readonly ApplyObject[]): Pick<ApplyPlan, 'routes' | 'proxy_off'> {
  const claims = scene.read((view) => {
    const ids = objects.flatMap(({ kind, project, name }) => (kind === 'instance' ? (findInstance(view, project, name)?.id ?? []) : []));
    return ids.sort((a, b) => a - b).flatMap((id) => routeClaimsOfInstance(view, id));
  });
  if (claims.length === 0) return {};
  const settings = ingressSettings(scene.read(readServerConfig));
  const policy = routePolicyOf(scene.read(readSettings));
  return {
    routes: claims.map((claim) => ({
      url: routeUrl(claim, settings),
      project: claim.project,
      instance: claim.instance,
      ...(!claim.followsImage && { port: claim.port }),
      ...(becomesPublic(scene, claim, policy) && { becomes_public: true }),
    })),
    proxy_off: settings === undefined,
  };
}

/** False if the name has no route among the sources. A redirect shows nothing. */
function isPublic(route: RouteClaim, sources: readonly LockSource[], policy: RoutePolicy): boolean {
  const own = sources.filter((source) => routeName(source) === routeName(route));
  const options = { ...mergedOptions(own), ...inheritanceAmong(sources)(route).lock };
  const isOpen = !isLocking('password', options.password) && visitorsOf(route.host, options, policy) === 'any';
  return own.length > 0 && isOpen && !options.redirect;
}

function becomesPublic(scene: Scene, claim: RouteClaim, policy: RoutePolicy): boolean {
  const before = scene.readReal((view) => lockSourcesOf(view, claim.project, claim.host));
  if (before === undefined || isPublic(claim, before, policy)) return false;
  // A rehearsal does not hand on the locks of the routes that it ends.
  const handedOn = before.map(({ host, path, options }) => ({ host, path, options: lockIn(options) }));
  return isPublic(claim, [...scene.read((view) => lockSourcesOf(view, claim.project, claim.host)), ...handedOn], policy);
}
