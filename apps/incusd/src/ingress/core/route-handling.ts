/** What the options of a route mean, given the other routes of its host and the server's settings. */
import { createHash, hash } from 'node:crypto';
import { isInDomain, isPrivateName, parseDomains } from '@incus/api/ingress/domains.js';
import { DEFAULT_HOST, hasOutsideTls, isPassthrough, routeName } from '@incus/api/ingress/route-config.js';
import { isLocking } from '@incus/api/ingress/route-locks.js';
import {
  BACKEND_PROTOCOLS,
  CONSOLE_TARGET,
  mergedOptions,
  parseHeader,
  parseRedirect,
  type RouteOptions,
} from '@incus/api/ingress/route-options.js';
import { linesOf, listItemsOf } from '@incus/api/ingress/value-parts.js';
import { parseHash, routeUsersOf } from '@incus/api/ingress/route-passwords.js';
import type { ServerConfigValues } from '@incus/api/server/server-config.js';
import { isTrue } from '@incus/api/values/go-text.js';
import type { RouteClaim } from '@incus/db/repositories/ingress/routes.repository.js';
import { PRIVATE_SUBNETS } from '@incus/drivers/haproxy/ingress/config-words.js';
import type { Handling } from '@incus/drivers/haproxy/ingress/route-handling.js';
import { authoritiesOf, type TargetTrust } from '@incus/drivers/haproxy/ingress/target-trust.js';
import type { LockedClaim } from './locked-claims.js';

export interface RoutePolicy {
  readonly privateDomains: readonly string[];
  /** As visitors see it. */
  readonly httpsPort: number;
}

export const routePolicyOf = (settings: ServerConfigValues): RoutePolicy => ({
  privateDomains: parseDomains(settings.text('ingress.private_domains')),
  httpsPort: settings.int('ingress.public_https_port') || settings.int('ingress.https_port'),
});

/** It names the counters and the log of a route. */
export const routeId = (projectId: number, name: string): string => hash('sha256', `${projectId} ${name}`).slice(0, 24);

/** Not while a different instance has a path or a password on that host, which the proxy could then not honour. @param ofHost All its claims. */
export const isPassedThrough = (ofHost: readonly RouteClaim[]): boolean =>
  ofHost.some(isPassthrough) &&
  ofHost.every(
    ({ host, path, options }) => host === DEFAULT_HOST || (path === '/' && !isLocking('password', options.password) && !options.redirect),
  );

export function visitorsOf(host: string, { allow }: RouteOptions, { privateDomains }: RoutePolicy): Handling['visitors'] {
  const items = [...new Set(listItemsOf(allow))];
  if (items.includes('any')) return 'any';
  if (items.join() === 'private') return 'private';
  if (items.length > 0) return items.flatMap((item) => (item === 'private' ? PRIVATE_SUBNETS : item));
  if (isInDomain(host, 'localhost')) return 'local';
  return isPrivateName(host, privateDomains) ? 'private' : 'any';
}

function redirectUrl(value: string, { httpsPort }: RoutePolicy): string {
  const to = parseRedirect(value);
  if (to === undefined) return '';
  const port = to.port ?? (to.scheme === undefined && httpsPort !== 443 ? httpsPort : undefined);
  return `${to.scheme ?? 'https'}://${to.host}${port === undefined ? '' : `:${port}`}${to.path}${value.endsWith('/') ? '/' : ''}`;
}

/** The proxy never gets a password in the clear. */
const usersOf = (passwords: string | undefined, salt: Buffer): Handling['users'] =>
  routeUsersOf(passwords).map(({ name, secret }) => ({
    name,
    ...(parseHash(secret) ?? { salt, digest: createHash('sha256').update(secret).update(salt).digest() }),
  }));

/** Undefined for a route that needs none, and while it has none that is usable. */
export function trustOf(route: RouteClaim): TargetTrust | undefined {
  const { backend_ca: ca, backend_name: name = '' } = route.options;
  return ca && hasOutsideTls(route) && authoritiesOf(ca) !== '' ? { ca, name } : undefined;
}

/** @param sharers The claims of one route. @param ofHost Those of its host. */
export function handlingOf(sharers: readonly LockedClaim[], ofHost: readonly RouteClaim[], policy: RoutePolicy): Handling {
  const first = sharers[0]!;
  const options = mergedOptions(sharers);
  const isPassed = isPassedThrough(ofHost);
  const speaksTls = options.to === CONSOLE_TARGET || (!isPassed && sharers.some(isPassthrough));
  const plain = { visitors: visitorsOf(first.host, options, policy), users: [], redirect: '', stripsPath: false, headers: [] };
  if (isPassed) {
    const httpPort = options.http_port ? Number(options.http_port) : undefined;
    return { ...plain, protocol: 'http', servesPlain: false, passthrough: { httpPort, sendsProxy: isTrue(options.proxy_protocol) } };
  }
  const trust = trustOf(first);
  return {
    ...plain,
    ...(trust && { trust }),
    users: usersOf(options.password, Buffer.from(routeId(first.projectId, routeName(first)))),
    protocol: speaksTls ? 'https' : (BACKEND_PROTOCOLS.find((one) => one === options.backend) ?? 'http'),
    redirect: redirectUrl(options.redirect ?? '', policy),
    stripsPath: isTrue(options.strip_path),
    ...(first.servingPath !== undefined && { prefix: first.servingPath.replace(/\/$/, '') }),
    headers: linesOf(options.headers).flatMap((line) => {
      const header = parseHeader(line);
      return header === undefined ? [] : [header];
    }),
    servesPlain: isTrue(options.plain_http),
    passthrough: undefined,
  };
}
