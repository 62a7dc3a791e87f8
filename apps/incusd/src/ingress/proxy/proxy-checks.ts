/** The state of the proxies and of the backends of routes, as the members have reported it. */
import { routeName } from '@incus/api/ingress/route-config.js';
import { mergedOptions } from '@incus/api/ingress/route-options.js';
import type { RouteBackend, RouteCheck, RouteStatus } from '@incus/api/ingress/route.js';
import type { IngressSettings } from '@incus/api/ingress/settings.js';
import { listNodes } from '@incus/db/repositories/cluster/nodes.repository.js';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';
import { listProxies, type ProxyRecord, type RouteBackendState } from '@incus/db/repositories/ingress/proxies.repository.js';
import { type RouteClaim, SERVER_ID } from '@incus/db/repositories/ingress/routes.repository.js';
import { listWarnings } from '@incus/db/repositories/server/warnings.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { Peers } from '../../core/member/peers.js';
import { incus } from '../../protection/status/mending-actions.js';
import type { RouteRows } from '../core/route-rows.js';

type Members = Pick<Peers, 'isHostUp'>;
type State = RouteBackendState | 'unreported' | 'silent';

interface Server {
  readonly isUp: boolean;
  readonly proxy: ProxyRecord | undefined;
}

/** What follows the name of the instance. */
const PROBLEMS: Readonly<Record<Exclude<State, 'online'>, readonly [RouteStatus, string]>> = {
  unreported: ['pending', 'has not been checked by the proxy yet'],
  starting: ['pending', 'is starting'],
  stopping: ['pending', 'is stopping'],
  stopped: ['failed', 'is stopped'],
  frozen: ['failed', 'is frozen'],
  unhealthy: ['failed', 'fails its health check'],
  silent: ['failed', 'is on a member that does not answer'],
  'no-address': ['failed', 'has no address from its network. Let it use DHCP, or set ipv4.address of its NIC to a free address'],
  unsupported: ['failed', 'has no NIC on a managed bridge or a mesh network. Add one'],
  closed: ['failed', 'accepts no connection on port PORT. The service must listen there on all addresses, and ACLs must allow the host'],
};

function problemOf(claim: RouteClaim, state: Exclude<State, 'online'>): RouteCheck {
  const { instance, project, port } = claim;
  const [status, text] = PROBLEMS[state];
  const check = { status, message: `Instance "${instance}" ${text.replace('PORT', String(port))}` };
  const mended = (label: string, verb: string, ...words: string[]): RouteCheck => ({
    ...check,
    x_actions: [{ label, command: incus(verb, words, { project }) }],
  });
  if (state === 'stopped' || state === 'frozen') return mended('Start the instance', 'start', instance);
  if (state === 'closed') return mended('If it serves on a different port', 'route add', instance, `${routeName(claim)}:PORT`);
  if (state === 'unsupported') return mended('Add a NIC', 'network attach', 'NETWORK', instance);
  return state === 'unhealthy' ? mended('Show the health check', 'info', instance) : check;
}

/** Reads once. @returns A function for the claims that share one route. */
export function backendChecks(
  view: View,
  rows: RouteRows,
  members: Members,
): (claims: readonly RouteClaim[]) => { backends: RouteBackend[]; check: RouteCheck } {
  const nodes = new Map(listNodes(view).map((node) => [node.id, node]));
  return (claims) => {
    const { redirect, to = '' } = mergedOptions(claims);
    const problems: RouteCheck[] = [];
    const backends = claims.map((claim): RouteBackend => {
      if (claim.instanceId === SERVER_ID) return { instance: '', location: '', address: to, port: claim.port, online: !redirect };
      const record = rows.backendsOf(claim.instanceId).find(({ port }) => port === claim.port);
      const node = nodes.get(claim.nodeId);
      const current = record?.nodeId === claim.nodeId ? record : undefined;
      const state = node === undefined || members.isHostUp(node) ? (current?.state ?? 'unreported') : 'silent';
      if (state !== 'online') problems.push(problemOf(claim, state));
      return {
        instance: claim.instance,
        location: node?.name ?? '',
        address: current?.address ?? '',
        port: claim.port,
        online: state === 'online' && !redirect,
      };
    });
    if (redirect) return { backends, check: { status: 'ok', message: `Visitors are redirected to ${redirect}` } };
    if (to !== '' && claims.length === 1) return { backends, check: { status: 'ok', message: `Each server sends the requests to ${to}` } };
    const problem = problems.find(({ status }) => status === 'pending') ?? problems[0];
    const serving = claims.length === 1 ? `Instance "${claims[0]?.instance}" gets` : `${claims.length} instances get`;
    if (problem === undefined) return { backends, check: { status: 'ok', message: `${serving} requests` } };
    return { backends, check: problems.length < claims.length ? { ...problem, status: 'warning' } : problem };
  };
}

/** Each member keeps a warning while a different firewall drops traffic of its proxy. */
function firewallCheck(view: View, members: readonly { readonly name: string }[]): RouteCheck | undefined {
  const open = listWarnings(view, undefined).filter(
    ({ status, location }) => status !== 'resolved' && members.some(({ name }) => name === location),
  );
  const closed = open.filter(({ kind }) => kind === 'proxyClosed');
  const shown = closed[0] ?? open.find(({ kind }) => kind === 'proxyBlocked');
  return shown && { status: closed.length < members.length ? 'warning' : 'failed', message: shown.message };
}

export const noServerHas = (addresses: readonly string[]): string =>
  `No server has the address ${addresses.join(' or ')}, so the proxy does not answer there. Correct ingress.address: behind NAT, use 0.0.0.0`;

/** A member without a report may have any address. */
const allLack = (servers: readonly Server[], address: string): boolean =>
  servers.every(({ proxy }) => proxy?.absentAddresses.split(',').includes(address));

function addressCheck({ addresses, floatingAddress }: IngressSettings, servers: readonly Server[]): RouteCheck | undefined {
  const online = servers.filter(({ isUp }) => isUp);
  const absent = addresses.filter((address) => allLack(servers, address));
  if (floatingAddress !== undefined || addresses.some((address) => !allLack(online, address)))
    return absent.length === 0 ? undefined : { status: 'warning', message: noServerHas(absent) };
  if (absent.length === addresses.length) return { status: 'failed', message: noServerHas(absent) };
  // The proxy of a silent member may still serve.
  return {
    status: 'warning',
    message: `No online server has the address ${addresses.join(' or ')}. Start its server, or correct ingress.address`,
  };
}

/** Reads once. Failures of offline members are left out. @returns A function for the host of a route. */
export function proxyChecks(view: View, members: Members, settings: IngressSettings | undefined): (host: string) => RouteCheck {
  if (settings === undefined) {
    const x_actions = [{ label: 'Turn the proxy on', command: 'incus config set ingress.address=0.0.0.0', entity_url: '/1.0' }];
    return () => ({ status: 'failed', message: 'The proxy is off. An administrator must set ingress.address', x_actions });
  }
  const proxies = listProxies(view);
  const servers = listNodes(view)
    .filter((node) => node.state !== 'pending' && !isWitness(node))
    .map((node) => ({
      name: node.name,
      isUp: members.isHostUp(node),
      title: node.identity === undefined ? 'The proxy' : `The proxy of member "${node.name}"`,
      proxy: proxies.find(({ nodeId }) => nodeId === node.id),
    }));
  const all = servers.filter(({ isUp }) => isUp);
  const obstacles = [firewallCheck(view, all), addressCheck(settings, servers)].filter((check) => check !== undefined);
  return (host) => {
    const failures = all.flatMap(({ title, proxy }) => {
      if (proxy?.error) return [`${title} has failed: ${proxy.error}`];
      return proxy?.refusedHosts.split(',').includes(host) ? [`${title} cannot load the certificate. Remove or replace it`] : [];
    });
    const status = failures.length < all.length ? 'warning' : 'failed';
    const problems = [...failures.map((message): RouteCheck => ({ status, message })), ...obstacles];
    const worst = problems.find((check) => check.status === 'failed') ?? problems[0];
    if (worst !== undefined) return worst;
    const late = all.find(({ proxy }) => proxy === undefined);
    return late === undefined
      ? { status: 'ok', message: 'The proxy is running' }
      : { status: 'pending', message: `${late.title} is starting` };
  };
}
