/** The options of a route as its status shows them. */
import { X509Certificate } from 'node:crypto';
import { isPassthrough } from '@incus/api/ingress/route-config.js';
import {
  givenOptions,
  LOCK_OPTIONS,
  mergedOptions,
  parseRedirect,
  type RouteOptionName,
  type RouteOptions,
  SYSTEM_CAS,
} from '@incus/api/ingress/route-options.js';
import { routeUsersOf } from '@incus/api/ingress/route-passwords.js';
import type { RouteCheck } from '@incus/api/ingress/route.js';
import type { RouteClaim } from '@incus/db/repositories/ingress/routes.repository.js';
import { LOOPBACK_SUBNETS } from '@incus/drivers/haproxy/ingress/config-words.js';
import { authoritiesOf } from '@incus/drivers/haproxy/ingress/target-trust.js';
import { isPassedThrough, type RoutePolicy, visitorsOf } from '../core/route-handling.js';
import type { RouteRows } from '../core/route-rows.js';

function withoutSecrets({ password, ...options }: RouteOptions): RouteOptions {
  const users = routeUsersOf(password).map(({ name }) => name);
  return users.length === 0 ? options : { ...options, password: users.join() };
}

function shownAuthority(ca: string): string {
  if (ca === SYSTEM_CAS) return ca;
  const pem = authoritiesOf(ca);
  return pem === '' ? 'invalid' : `sha256:${new X509Certificate(pem).fingerprint256.replaceAll(':', '').toLowerCase()}`;
}

/** @param sharers All claims of the route. @param ofHost Those of its host. */
export function shownOptions(sharers: readonly RouteClaim[], ofHost: readonly RouteClaim[], policy: RoutePolicy): RouteOptions {
  const { passthrough: _, ...options } = withoutSecrets(mergedOptions(sharers));
  const visitors = options.allow ? 'any' : visitorsOf(sharers[0]!.host, {}, policy);
  return {
    ...(visitors !== 'any' && { allow: visitors === 'local' ? LOOPBACK_SUBNETS.join() : 'private' }),
    ...options,
    ...(options.backend_ca && { backend_ca: shownAuthority(options.backend_ca) }),
    ...(isPassedThrough(ofHost) && { passthrough: 'true' }),
  };
}

const REDIRECTS_MAX = 10;

/** @returns A failure if the redirects of whole hosts lead back to this one. */
export function redirectCircle(rows: Pick<RouteRows, 'claimsOf'>, { host, path }: RouteClaim): RouteCheck | undefined {
  let at = path === '/' ? host : '';
  for (let hops = 0; hops < REDIRECTS_MAX && at !== ''; hops++) {
    const to = parseRedirect(mergedOptions(rows.claimsOf(at).filter((claim) => claim.path === '/')).redirect ?? '');
    at = to?.path === '' && to.port === undefined ? to.host : '';
    if (at === host)
      return { status: 'failed', message: 'Its redirect leads back to it', x_actions: [{ label: 'Remove one of the redirects' }] };
  }
  return undefined;
}

/** @returns A warning if an instance does not get what its own options say. It names no instance, because the caller may not see all. */
export function optionsProblem(sharers: readonly RouteClaim[], ofHost: readonly RouteClaim[]): RouteCheck | undefined {
  if (sharers.some(isPassthrough) && !isPassedThrough(ofHost)) {
    const message = 'TLS is not passed through, because this host has a password, a redirect, or a route or lock with a path';
    return { status: 'warning', message, x_actions: [{ label: 'Remove that, or use a different host' }] };
  }
  const all = sharers.map((one) => mergedOptions([one]));
  const differs = (name: RouteOptionName): boolean => {
    // A lock outlasts the instance that has it.
    const values = all.map((one) => one[name]).filter((value) => value !== undefined || !LOCK_OPTIONS.some((lock) => lock === name));
    return name !== 'shared' && new Set(values).size > 1;
  };
  const names = givenOptions(mergedOptions(sharers)).filter(differs);
  if (names.length === 0) return undefined;
  const message = `Its instances differ in ${names.join(', ')}. For each option, the oldest instance that has it decides`;
  return { status: 'warning', message, x_actions: [{ label: 'Give all instances of the route the same options' }] };
}
