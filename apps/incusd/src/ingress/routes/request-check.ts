/** Judges what the members have got for one route. */
import { withPort } from '@incus/api/ingress/route-config.js';
import { CONSOLE_TARGET } from '@incus/api/ingress/route-options.js';
import type { Route, RouteCheck } from '@incus/api/ingress/route.js';
import { quote } from '@incus/api/values/go-text.js';
import type { RemedyAction } from '@incus/base/remedy.js';
import { TRIAL_MS, type TrialResult } from '@incus/drivers/haproxy/ingress/route-trial.js';
import { incus } from '../../protection/status/mending-actions.js';

export interface MemberResult extends TrialResult {
  /** Empty on a single server. */
  readonly member: string;
}

const NAMED_MAX = 3;

/** A server may answer 501 for a reason of its own, as that of gRPC does to a plain request. */
const isWell = ({ outcome, status }: TrialResult): boolean => outcome === 'answered' && (status < 500 || status === 501);

/** A slow page, an error of one page and a redirect may not concern the route's other pages. */
const isFatal = ({ outcome, status }: TrialResult): boolean => outcome === 'closed' || outcome === 'needs-tls' || status >= 502;

function whatOf({ outcome, status }: TrialResult): string {
  if (outcome === 'silent') return `got no response within ${TRIAL_MS / 1000} seconds`;
  if (outcome === 'closed') return 'got no response before its connection was closed';
  if (outcome === 'needs-tls') return 'was refused, because the backend speaks HTTPS on that port';
  if (outcome === 'loop') return 'was redirected to itself. The application must trust X-Forwarded-Proto';
  return status === 0 ? 'has reached the backend' : `got status ${status}`;
}

function through(results: readonly MemberResult[]): string {
  if (results[0]?.member === '') return 'the proxy';
  if (results.length > NAMED_MAX) return `${results.length} members`;
  return `${results.length === 1 ? 'member' : 'members'} ${results.map(({ member }) => quote(member)).join(', ')}`;
}

function remediesOf({ name, project, backends, options = {} }: Route, { outcome, status }: TrialResult): RemedyAction[] {
  const owner = backends.slice(0, 1).flatMap(({ instance }) => instance || []);
  const adding = incus('route add', [...owner, name], { project });
  const log = { label: 'Show the latest requests', command: incus('route logs', [name], { project }) };
  if (options.to === CONSOLE_TARGET) return [{ label: 'Set core.https_address of each server to an IP address and a port' }, log];
  if (outcome === 'needs-tls' || (status === 502 && !options.backend))
    return [{ label: 'If the backend speaks HTTPS', command: `${adding} --backend https` }, log];
  const protocol = options.passthrough ? 'TLS' : (options.backend ?? 'http');
  const port = { label: `Check that the backend listens on port ${backends[0]?.port}, and speaks ${protocol} there` };
  if (status === 503 && options.backend_ca) {
    const command = `${incus('route add', [withPort(name, backends[0]?.port)], { project })} --backend-ca=`;
    return [port, { label: 'If you have replaced or renewed its certificate, pin the new one', command }, log];
  }
  return outcome === 'closed' || status === 502 || status === 503 ? [port, log] : [log];
}

/** @param relayPort At which the proxies reach each other. @returns Undefined if no member has sent a request. */
export function requestCheck(route: Route, all: readonly MemberResult[], relayPort: number): RouteCheck | undefined {
  const results = all.filter(({ outcome }) => outcome !== 'untried');
  const bad = results.filter((one) => !isWell(one));
  const [first] = [...bad, ...results];
  if (first === undefined) return undefined;
  if (bad.length === 0) return { status: 'ok', message: `A request through ${through(results)} ${whatOf(first)}` };

  const alike = bad.filter((one) => whatOf(one) === whatOf(first));
  const message = `A request through ${through(alike)} ${whatOf(first)}`;
  const homes = route.backends.flatMap(({ instance, online, location }) => (instance !== '' && online ? location : []));
  if (bad.length < results.length && homes.length > 0 && !bad.some(({ member }) => homes.includes(member))) {
    const label = `Let the members reach each other on port ${relayPort}, also in firewalls outside the servers`;
    return { status: 'warning', message: `${message}: it was not relayed to member ${quote(homes[0]!)}`, x_actions: [{ label }] };
  }
  return {
    status: bad.length === results.length && bad.every(isFatal) ? 'failed' : 'warning',
    message,
    x_actions: remediesOf(route, first),
  };
}
