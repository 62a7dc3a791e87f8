/** The claims of a host with the locks that cover them (decision 155). */
import { routeName } from '@incus/api/ingress/route-config.js';
import { inheritanceAmong, pathsFrom } from '@incus/api/ingress/route-locks.js';
import type { FormerRoute } from '@incus/db/repositories/ingress/former-routes.repository.js';
import type { RouteClaim } from '@incus/db/repositories/ingress/routes.repository.js';

/** What is stored for one host. */
export interface HostRows {
  readonly claims: readonly RouteClaim[];
  readonly kept: readonly FormerRoute[];
}

export interface LockedClaim extends RouteClaim {
  /** The names above it from which it has a lock. */
  readonly lockedBy?: readonly string[];
  /** For a name without a route: the path of the route that gets its requests. */
  readonly servingPath?: string;
}

const ofProject = <Row extends { readonly projectId: number }>(rows: readonly Row[], id: number | undefined): Row[] =>
  rows.filter(({ projectId }) => projectId === id);

function withInheritance(claims: readonly LockedClaim[], own: HostRows, wildcard: HostRows): LockedClaim[] {
  const sources = [...claims, ...own.claims, ...own.kept, ...wildcard.claims, ...wildcard.kept];
  const inheritedBy = inheritanceAmong(ofProject(sources, claims[0]?.projectId));
  return claims.map((claim) => {
    const { lock, from } = inheritedBy(claim);
    return from.length === 0 ? claim : { ...claim, options: { ...claim.options, ...lock }, lockedBy: from };
  });
}

export const lockedClaims = (own: HostRows, wildcard: HostRows): LockedClaim[] => withInheritance(own.claims, own, wildcard);

/** The claims of the longest path that matches. */
function servingClaims(claims: readonly RouteClaim[], path: string): RouteClaim[] {
  const longest = pathsFrom(path).find((above) => claims.some((claim) => claim.path === above));
  return claims.filter((claim) => claim.path === longest);
}

/** The requests for a name without a route go to a route above it. So the proxy gets a route for that name, with its kept lock. */
export function claimsOfKeptLocks(own: HostRows, wildcard: HostRows): LockedClaim[] {
  const kept = ofProject(own.kept, (own.claims[0] ?? wildcard.claims[0])?.projectId);
  const host = kept[0]?.host;
  if (host === undefined) return [];
  // Such a route would otherwise hide the longer paths of the wildcard.
  const below = wildcard.claims.filter(({ path }) => kept.some((lock) => pathsFrom(path).includes(lock.path)));
  const claims = [...new Set([...kept, ...below].map(({ path }) => path))].flatMap((path) => {
    const ofHost = servingClaims(own.claims, path);
    if (ofHost[0]?.path === path) return [];
    const lock = kept.find((one) => routeName(one) === routeName({ host, path }))?.options;
    return (ofHost.length > 0 ? ofHost : servingClaims(wildcard.claims, path)).map((serving) => {
      const { allow: _allow, password: _password, ...options } = serving.options;
      return { ...serving, host, path, options: { ...options, ...lock }, servingPath: serving.path };
    });
  });
  return withInheritance(claims, own, wildcard);
}
