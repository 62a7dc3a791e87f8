import { Fault } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import { ROUTES_KEY } from '@incus/api/ingress/route-config.js';
import { quote } from '@incus/api/values/go-text.js';
import { type FormerRoute, keptLocksOfHost } from '@incus/db/repositories/ingress/former-routes.repository.js';
import { overlappingClaims, type RouteClaim } from '@incus/db/repositories/ingress/routes.repository.js';
import type { View } from '@incus/db/store/store.js';
import { may } from './authorizer.js';
import type { Caller } from './caller.js';
import { SERVER } from './entitlements.js';
import { sees, seesServerConfig } from './rights.js';

/** A route of the server is part of its configuration. */
export const seesClaim = (caller: Caller, { project, instance }: RouteClaim): boolean =>
  instance === '' ? seesServerConfig(caller) : sees(caller, 'instance', project, instance);

/** It belongs to no instance, so it needs the right for all. */
export const mayOfKeptLock = (caller: Caller, entitlement: 'can_view' | 'can_edit', { project, isOfServer }: FormerRoute): boolean =>
  isOfServer ? may(caller, 'can_edit', SERVER) : may(caller, entitlement, { type: 'instance', project, name: '' });

/** A new route takes requests from the other routes of its host, and gets their cookies whatever its path. Its options apply to its sharers. */
export function sharedHostRefusal(view: View, caller: Caller, project: string, host: string): Fault | undefined {
  const holders = overlappingClaims(view, host).filter((claim) => claim.project === project);
  // The route would get that lock, and could remove it.
  const kept = holders.some((claim) => claim.host === host) ? [] : keptLocksOfHost(view, host);
  if (kept.some((lock) => lock.project === project && !mayOfKeptLock(caller, 'can_edit', lock)))
    return new Fault(
      'forbidden',
      `Host ${quote(host)} has the lock of a former route, which you may not change`,
      because('in-use', `config.${ROUTES_KEY}`, { label: 'Choose a different host, or ask an operator of the project to add the route' }),
    );
  if (holders.every(({ instance: name }) => may(caller, 'can_edit', name === '' ? SERVER : { type: 'instance', project, name })))
    return undefined;
  return new Fault(
    'forbidden',
    `Host ${quote(host)} overlaps a route of an instance that you may not edit`,
    because('in-use', `config.${ROUTES_KEY}`, { label: 'Choose a different host, or ask an operator of the project to add the route' }),
  );
}
