/** A stack shares a route with instances outside it only if it says so (decision 140). */
import { DEFAULT_HOST, routeName, ROUTES_KEY, routesExcept, routesOf, type RouteSpec } from '@incus/api/ingress/route-config.js';
import type { ApplyObject } from '@incus/api/server/apply.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { conflict } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import { type RouteClaim, routeClaimsOfInstance } from '@incus/db/repositories/ingress/routes.repository.js';
import { findInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { View } from '@incus/db/store/store.js';
import { claimsOfRoute, sharersText, sharingText } from '../../../instances/core/shared-routes.js';
import { objectsOfStacks } from '../../../projects/stacks/stack-objects.js';
import type { Scene } from './scene.js';

const idOf = (view: View, { kind, project, name }: ApplyObject): number | undefined =>
  kind === 'instance' ? findInstance(view, project, name)?.id : undefined;

function waysOut(route: RouteSpec, isCompose: boolean): string {
  if (route.host === DEFAULT_HOST)
    return 'Remove the route there, or give this service a route with its own host name and the option "passthrough" instead of port 443';
  const example = isCompose ? `: x-incus: { routes: { route: ${quote(routeName(route))}, shared: true } }` : '';
  return `Choose a different host, or remove the route there. To share it, give it the option "shared"${example}`;
}

/** Judges a plan whose changes are all rehearsed. */
export class RouteSharing {
  private own: { readonly ids: ReadonlySet<number>; readonly former: readonly RouteClaim[] } | undefined;

  constructor(private readonly scene: Scene) {}

  /** @throws Fault `conflict` */
  require(wanted: ApplyObject): void {
    const { scene } = this;
    const claims = scene.read((view) => {
      const id = idOf(view, wanted);
      return id === undefined ? [] : routeClaimsOfInstance(view, id);
    });
    if (claims.length === 0) return;
    const { ids, former } = (this.own ??= this.ownInstances());
    const caller = scene.callerOf(wanted);
    const had = former.filter(({ project }) => project === wanted.project);
    for (const route of routesExcept(claims, had)) {
      const others = scene.read((view) => claimsOfRoute(view, wanted.project, route)).filter(({ instanceId }) => !ids.has(instanceId));
      if (others.length === 0) continue;
      // One that was added by hand comes back after the stack was down, and no file can give it an option.
      const isDescribed = routesExcept([route], routesOf(wanted.config)).length === 0;
      if (isDescribed && !isTrue(route.options?.shared))
        throw conflict(
          `Route ${quote(routeName(route))} is that of ${sharersText(caller, others)} already, so this stack would take a part of its requests. ` +
            waysOut(route, scene.facts.isCompose),
          because('in-use', `config.${ROUTES_KEY}`, { label: 'Show the routes', command: 'incus route list' }),
        );
      scene.note(wanted, sharingText(caller, route, others));
    }
  }

  /** The instances of the stack after the plan, and the routes that it has before. */
  private ownInstances(): NonNullable<RouteSharing['own']> {
    const { markPrefix, objects } = this.scene.facts;
    const idsIn = (view: View): number[] => [
      ...objectsOfStacks(view, markPrefix, ['instance']).map(({ id }) => id),
      ...objects.flatMap((object) => idOf(view, object) ?? []),
    ];
    const claimsIn = (view: View): RouteClaim[] => [...new Set(idsIn(view))].flatMap((id) => routeClaimsOfInstance(view, id));
    return { ids: new Set(this.scene.read(idsIn)), former: this.scene.readReal(claimsIn) ?? this.scene.read(claimsIn) };
  }
}
