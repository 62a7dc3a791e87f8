import { byRouteName, hasOutsideTls } from '@incus/api/ingress/route-config.js';
import { CONSOLE_TARGET } from '@incus/api/ingress/route-options.js';
import { backendKey, type RouteBackendRecord } from '@incus/db/repositories/ingress/proxies.repository.js';
import { type RouteClaim, SERVER_ID } from '@incus/db/repositories/ingress/routes.repository.js';
import type { Socket } from '@incus/drivers/haproxy/ingress/listeners.js';
import type { ProxiedRoute, Target } from '@incus/drivers/haproxy/ingress/route-maps.js';
import { handlingOf, routeId, type RoutePolicy } from '../core/route-handling.js';

/** Requests for a route without a backend wait this long after the last change of its instances. */
const WAIT_MS = 15_000;

export interface RouteFacts {
  readonly self: number;
  readonly claims: readonly RouteClaim[];
  /** Of two records for one backend, the later counts. */
  readonly backends: readonly RouteBackendRecord[];
  /** The proxies of the other members, by node ID. A doubtful one is silent or has reported an error. */
  readonly relays: ReadonlyMap<number, { readonly target: Target; readonly isDoubtful: boolean }>;
  readonly policy: RoutePolicy;
  /** False until the cluster can store their pins. */
  readonly verifiesTargets: boolean;
  /** Where this member's API listens. */
  readonly console: Socket | undefined;
}

/** Each member connects to it itself. Undefined for a redirect, and for the claim of an instance. */
export function serverTarget({ instanceId, options: { to }, port }: RouteClaim, console: Socket | undefined): Socket | undefined {
  if (instanceId !== SERVER_ID || !to) return undefined;
  return to === CONSOLE_TARGET ? console : { address: to, port };
}

export interface TableRoute extends ProxiedRoute {
  readonly project: string;
  /** Changes with the state or the member of any of its instances. */
  readonly situation: string;
}

/** Decides where this member's proxy sends the requests of each route. @param previous Its last result. */
export function routeTable(facts: RouteFacts, previous: readonly TableRoute[], nowMs: number): TableRoute[] {
  const { self, claims, backends, relays } = facts;
  const records = new Map(backends.map((record) => [backendKey(record), record]));
  const known = new Map(previous.map((route) => [route.name, route]));

  function placeOf(claim: RouteClaim) {
    const { nodeId, port } = claim;
    if (claim.instanceId === SERVER_ID) {
      const socket = serverTarget(claim, facts.console);
      const target: Target | undefined = socket && { kind: 'instance', ...socket };
      return { nodeId: self, target, state: socket === undefined ? 'unsupported' : 'online', isDoubtful: false };
    }
    const record = records.get(backendKey(claim));
    const relay = relays.get(nodeId);
    const target: Target | undefined = nodeId === self ? { kind: 'instance', address: record?.address ?? '', port } : relay?.target;
    return { nodeId, target, state: record?.nodeId === nodeId ? record.state : 'unreported', isDoubtful: relay?.isDoubtful === true };
  }

  return [...byRouteName(claims)].map(([name, sharers]) => {
    const { project, projectId } = sharers[0]!;
    const before = known.get(name)?.projectId === projectId ? known.get(name) : undefined;
    const own = sharers.filter((claim) => claim.projectId === projectId);
    const handling = handlingOf(own, claims, facts.policy);
    const isUnverified = facts.verifiesTargets && own.some(hasOutsideTls) && !handling.passthrough && !handling.trust;
    const places = handling.redirect === '' && !isUnverified ? own.map(placeOf) : [];
    const online = places.filter(({ state, target }) => state === 'online' && target !== undefined);
    // A member whose daemon is down is silent too, and its proxy still serves.
    const certain = online.filter(({ isDoubtful }) => !isDoubtful);
    const targets = (certain.length > 0 ? certain : online).flatMap(({ target }) => target ?? []);
    const id = before?.id ?? routeId(projectId, name);
    const situation = places.map(({ nodeId, state }) => `${nodeId} ${state}`).join();
    const route = { id, name, project, projectId, targets, situation, handling };
    if (targets.length > 0) return { ...route, waitsUntilMs: 0, lastResort: undefined };

    const hasChanged = before === undefined ? places.some(({ state }) => state !== 'stopped') : before.situation !== situation;
    const isHopeless = places.every(({ state }) => state === 'unsupported');
    const waitsUntilMs = hasChanged ? nowMs + WAIT_MS : (before?.waitsUntilMs ?? 0);
    // A port may open while no daemon probes it. A local one comes first, or two members would relay to each other.
    const closed = places.filter(({ state }) => state === 'closed');
    const lastResort = (closed.find(({ nodeId }) => nodeId === self) ?? closed[0])?.target;
    return { ...route, waitsUntilMs: isHopeless ? 0 : waitsUntilMs, lastResort };
  });
}
