import type { RouteCertificateSource } from '@incus/api/ingress/route-certificate.js';
import { wildcardOf } from '@incus/api/ingress/route-config.js';
import type { RouteCertificateRecord } from '@incus/db/repositories/ingress/route-certificates.repository.js';
import { ServerConfigValues } from '@incus/api/server/server-config.js';
import { readServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import type { View } from '@incus/db/store/store.js';
import { clock } from '../../core/clock.js';
import { isPassedThrough } from '../core/route-handling.js';
import type { RouteRows } from '../core/route-rows.js';

export interface RoutedHost {
  readonly host: string;
  readonly projectId: number;
  readonly project: string;
  /** The certificates of its project that cover it, the best first. */
  readonly candidates: readonly RouteCertificateRecord[];
  readonly served: RouteCertificateRecord | undefined;
}

export interface Choice {
  /** The value of `acme.ca_url`. */
  readonly caUrl: string;
  readonly nowMs: number;
  /** In case `nowMs` is wrong. Such a certificate comes before that of the cluster's CA, which browsers refuse anyway. */
  readonly mayBeValid?: (one: RouteCertificateRecord) => boolean;
}

export const presentChoice = (view: View, nowMs = clock.nowMs()): Choice => ({
  caUrl: new ServerConfigValues(readServerConfig(view)).text('acme.ca_url'),
  nowMs,
});

const RANKS: Readonly<Record<RouteCertificateSource, number>> = { upload: 0, acme: 1, cluster: 2 };
/** The clock of a CA may be ahead of this one. */
const SKEW_MS = 5 * 60_000;

/** One by ACME was valid when it arrived, whatever this clock says. */
export const isValidAt = ({ source, startsMs, expiresMs }: RouteCertificateRecord, nowMs: number): boolean =>
  (source === 'acme' || startsMs - SKEW_MS <= nowMs) && nowMs < expiresMs;

/** The moments at which {@link isValidAt} changes. */
export const validityMoments = ({ startsMs, expiresMs }: RouteCertificateRecord): number[] => [startsMs - SKEW_MS, expiresMs];

function byQuality({ caUrl, nowMs, mayBeValid }: Choice): (a: RouteCertificateRecord, b: RouteCertificateRecord) => number {
  const tierOf = (one: RouteCertificateRecord): number => {
    if (isValidAt(one, nowMs)) return one.source === 'cluster' ? 2 : 0;
    return one.source !== 'cluster' && mayBeValid?.(one) ? 1 : 3;
  };
  return (a, b) =>
    tierOf(a) - tierOf(b) ||
    RANKS[a.source] - RANKS[b.source] ||
    Number(b.caUrl === caUrl) - Number(a.caUrl === caUrl) ||
    b.expiresMs - a.expiresMs ||
    b.id - a.id;
}

/** A host with its certificates. Undefined if it has no route, or passes TLS through. */
export function routedHost(rows: RouteRows, host: string, choice: Choice): RoutedHost | undefined {
  const claim = rows.storedOf(host).claims.at(-1);
  if (claim === undefined || isPassedThrough(rows.servedClaimsOf(host))) return undefined;
  const { projectId, project } = claim;
  const named = (name: string): RouteCertificateRecord[] => [...rows.certificatesNamed(name)].filter((one) => one.projectId === projectId);
  // The cluster's CA signs each host by name: clients refuse a wildcard such as `*.lan`.
  const wildcards = named(wildcardOf(host)).filter(({ source }) => source !== 'cluster');
  const candidates = [...new Set([...named(host), ...wildcards])].sort(byQuality(choice));
  return { host, projectId, project, candidates, served: candidates[0] };
}

/** Those of the hosts that have a route. */
export const routedHosts = (rows: RouteRows, hosts: Iterable<string>, choice: Choice): RoutedHost[] =>
  [...hosts].flatMap((host) => routedHost(rows, host, choice) ?? []);

/** The same with the routes of their wildcards, whose orders they may wait for. */
export const hostsWithWildcards = (rows: RouteRows, hosts: readonly string[], choice: Choice): RoutedHost[] =>
  routedHosts(rows, new Set([...hosts, ...hosts.map(wildcardOf)]), choice);

/** The certificates in use, by ID, each with the hosts that it is served for. */
export function hostsByCertificate(hosts: readonly RoutedHost[]): Map<number, string[]> {
  const users = new Map<number, string[]>();
  for (const { host, served } of hosts) {
    if (served === undefined) continue;
    if (!users.has(served.id)) users.set(served.id, []);
    users.get(served.id)?.push(host);
  }
  return users;
}
