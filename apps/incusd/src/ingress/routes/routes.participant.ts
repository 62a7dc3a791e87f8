import { routeName } from '@incus/api/ingress/route-config.js';
import { hasLock } from '@incus/api/ingress/route-locks.js';
import type { ChangeEffect } from '@incus/api/server/change-plan.js';
import { storesFormerRoutes } from '@incus/db/repositories/ingress/former-routes.repository.js';
import { type RouteClaim, routeClaimsOfInstance } from '@incus/db/repositories/ingress/routes.repository.js';
import type { View } from '@incus/db/store/store.js';
import { type Change, effect, type Participant } from '../../core/changes/participant.js';
import { claimsOfRoute } from '../../instances/core/shared-routes.js';

const kept = (view: View, { object }: Change<'instance'>) =>
  routeClaimsOfInstance(view, object.id).map((claim) => effect('keep', 'route', routeName(claim)));

function afterDeletion(view: View, claim: RouteClaim): ChangeEffect {
  const name = routeName(claim);
  const others = claimsOfRoute(view, claim.project, claim).filter((other) => other.instanceId !== claim.instanceId);
  if (others.length > 0) return effect('keep', 'route', name, 'other instances serve it');
  return effect('delete', 'route', name, hasLock(claim.options) && storesFormerRoutes(view) ? 'the name keeps its lock' : undefined);
}

/** Routes are a key of the instance, so this only adds them to plans. `instances/core/own-routes.ts` has the rules for copies and restores. */
export const ROUTES: Participant = {
  tables: [],
  instance: {
    rename: { follow: 'The key stays with the instance', effects: kept },
    move: { follow: 'The key stays with the instance, and a different project must be allowed to have its hosts', effects: kept },
    copy: { ignore: 'The planners leave out the routes of the source' },
    restore: {
      follow: 'A rebuild and a refresh keep them. The restore of a snapshot plans its own',
      effects: (view, change) => (change.from === undefined ? kept(view, change) : []),
    },
    delete: {
      follow: 'A route ends with its last instance',
      effects: (view, { object }) => routeClaimsOfInstance(view, object.id).map((claim) => afterDeletion(view, claim)),
    },
  },
  volume: 'Volumes have no routes',
};
