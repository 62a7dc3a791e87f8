import type { Route, RouteCheck } from '@incus/api/ingress/route.js';
import { ingressSettings } from '@incus/api/ingress/settings.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { listServers } from '@incus/db/repositories/cluster/nodes.repository.js';
import { listProxies, type ProxyRecord } from '@incus/db/repositories/ingress/proxies.repository.js';
import type { RouteClaim } from '@incus/db/repositories/ingress/routes.repository.js';
import { readServerConfig, serverConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { LIGHT_SLICE, SlicedRead } from '../../../core/sliced-read.js';
import { certificateChecks } from '../../../ingress/certificates/certificate-checks.js';
import { presentChoice, type RoutedHost, routedHosts } from '../../../ingress/certificates/certificate-choice.js';
import type { RouteIndex } from '../../../ingress/core/route-index.js';
import type { RouteRows } from '../../../ingress/core/route-rows.js';
import type { RoutesService } from '../../../ingress/routes/routes.service.js';

export interface CertificateTrouble extends Pick<RouteClaim, 'host' | 'project' | 'instance'> {
  readonly check: RouteCheck;
  /** Of its last certificate by ACME or upload. Undefined: it has none. */
  readonly expiresMs: number | undefined;
}

export interface RouteFacts {
  readonly hosts: number;
  /** Undefined while the proxy is off. */
  readonly proxies?: readonly (Pick<ProxyRecord, 'error' | 'refusedHosts'> & { readonly member: string })[];
  readonly certificates: readonly CertificateTrouble[];
  /** Some of those whose status is not `ok`. */
  readonly troubled?: readonly Route[];
}

export function routeFacts(store: Store, index: RouteIndex, routes: RoutesService, nowMs: number): Promise<RouteFacts> {
  return index.use(async (rows) => {
    if (ingressSettings(serverConfigNow(store)) === undefined) return { hosts: rows.hostCount, certificates: [] };
    const read = new SlicedRead(store);
    const certificates = await read.collect([...rows.hosts()], (view, hosts) => troublesOf(view, rows, hosts, nowMs), LIGHT_SLICE);
    return { hosts: rows.hostCount, proxies: read.now(proxiesOf), certificates, troubled: await routes.troubles() };
  });
}

function proxiesOf(view: View): NonNullable<RouteFacts['proxies']> {
  const members = new Map(listServers(view).map(({ id, name, identity }) => [id, identity === undefined ? '' : name]));
  return listProxies(view).map(({ nodeId, error, refusedHosts }) => ({ member: members.get(nodeId) ?? '', error, refusedHosts }));
}

function troublesOf(view: View, rows: RouteRows, hosts: readonly string[], nowMs: number): CertificateTrouble[] {
  const hasAcme = isTrue(readServerConfig(view)['acme.agree_tos']);
  const expiryOf = ({ candidates }: RoutedHost): number | undefined => candidates.find(({ source }) => source !== 'cluster')?.expiresMs;
  // Without ACME and uploads, the cluster's CA is the operator's choice.
  const judged = routedHosts(rows, hosts, presentChoice(view, nowMs)).filter((one) => hasAcme || expiryOf(one) !== undefined);
  const checkOf = certificateChecks(
    view,
    rows,
    judged.map(({ host }) => host),
    nowMs,
  );
  return judged.flatMap((one): CertificateTrouble[] => {
    const { host, project } = one;
    const check = checkOf(host);
    if (check.status === 'ok' || check.status === 'pending') return [];
    return [{ host, project, instance: rows.claimsOf(host).at(-1)?.instance ?? '', check, expiresMs: expiryOf(one) }];
  });
}
