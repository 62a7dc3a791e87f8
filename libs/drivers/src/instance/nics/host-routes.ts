import { setTimeout as pause } from 'node:timers/promises';
import { conflict, type Fault } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { ipBatch, ipDelete, ipShow } from '../../host/network/ip.js';
import type { NicSpec } from '../spec/nic.js';
import { LINGER_MS, POLL_MS } from './host-names.js';
import { single } from './routed-addresses.js';
import { familyOf } from '../../network/addresses/ip-address.js';

/** Routes of the host to instances. A NIC neither replaces nor deletes a route that the operator or another instance has added. */

/** For `ip`, which finds the family by itself. */
export const routeLine = (verb: 'replace' | 'delete', route: string, dev: string): string => `route ${verb} ${route} dev ${dev} proto boot`;

export interface BridgeRoute {
  readonly route: string;
  readonly dev: string;
  readonly via?: string | undefined;
}

export const bridgeRoutes = ({ parent, routes, nextHops = [] }: NicSpec): BridgeRoute[] =>
  parent === undefined
    ? []
    : routes.map((route) => ({ route, dev: parent, via: nextHops.find((hop) => familyOf(hop) === familyOf(route)) }));

interface ShownRoute {
  readonly dev?: string;
  readonly gateway?: string;
  readonly table?: string;
  readonly metric?: number;
}

const MAIN_TABLE = 254;
const DEFAULT_METRICS = { 4: 0, 6: 1024 } as const;

/** For each prefix, the route that `ip route replace` would overwrite. */
async function presentRoutes(routes: readonly string[]): Promise<(ShownRoute | undefined)[]> {
  if (routes.length === 0) return [];
  // Without `table all`, a batch shows IPv4 only.
  const shown = (await ipShow(routes.map((route) => `route show table all exact ${route}`))) as ShownRoute[][];
  return routes.map((route, at) =>
    shown[at]?.find(({ table = 'main', metric = 0 }) => table === 'main' && metric === DEFAULT_METRICS[familyOf(route)]),
  );
}

/** @param recorded The routes that the instance has added so far. @returns Those of `routes` that are or will be the instance's. */
export async function claimableRoutes(routes: readonly string[], recorded: ReadonlySet<string>): Promise<string[]> {
  const fresh = routes.filter((route) => !recorded.has(route));
  const present = await presentRoutes(fresh);
  const foreign = new Set(fresh.filter((_, at) => present[at] !== undefined));
  return routes.filter((route) => !foreign.has(route));
}

const taken = (route: string, { dev }: ShownRoute): Fault =>
  conflict(
    `The host already has a route to ${quote(route)}${dev === undefined ? '' : ` on ${quote(dev)}`}. Remove it there or from the NIC`,
  );

/** @param own See {@link claimableRoutes}. Any other route is accepted only if the host has the same one already. @throws Fault `conflict` */
export async function changeBridgeRoutes(
  before: readonly BridgeRoute[],
  after: readonly BridgeRoute[],
  own: ReadonlySet<string>,
): Promise<void> {
  const without = (list: readonly BridgeRoute[], other: readonly BridgeRoute[]): BridgeRoute[] => {
    const keyOf = ({ route, dev, via }: BridgeRoute): string => [route, dev, via].join();
    const keys = new Set(other.map(keyOf));
    return list.filter((route) => !keys.has(keyOf(route)));
  };
  const [gone, fresh] = [without(before, after), without(after, before)];
  const foreign = fresh.filter(({ route }) => !own.has(route));
  const present = await presentRoutes(foreign.map(({ route }) => route));
  for (const [at, { route, dev, via }] of foreign.entries()) {
    const other = present[at];
    if (other !== undefined && (other.dev !== dev || other.gateway !== via)) throw taken(route, other);
  }
  await ipDelete(gone.filter(({ route }) => own.has(route)).map(({ route, dev }) => routeLine('delete', route, dev)));
  const shared = new Set(foreign.filter((_, at) => present[at] !== undefined));
  // `onlink`: an unmanaged bridge need not have an address in the subnet of the next hop.
  const hop = (via: string | undefined): string => (via === undefined ? '' : ` via ${via} onlink`);
  await ipBatch(fresh.filter((one) => !shared.has(one)).map(({ route, dev, via }) => `${routeLine('replace', route, dev)}${hop(via)}`));
}

/** Routes of `p2p`, `routed` and `ipvlan` NICs in the main table. */
function directRoutes({ kind, parent, routes, routed }: NicSpec): string[] {
  if (routed === undefined) return parent === undefined ? [...routes] : [];
  if (kind === 'ipvlan' && routed.uplink === undefined) return [];
  const families = new Set(routed.tables.filter(({ table }) => table === MAIN_TABLE).map(({ family }) => family));
  return [...routed.addresses.map(single), ...routed.routes].filter((route) => families.has(familyOf(route)));
}

/** Waits for the routes of a container that has just stopped. @param before The NIC as it is now. @throws Fault `conflict` */
export async function requireFreeRoutes(nic: NicSpec, before?: NicSpec): Promise<void> {
  const had = new Set(before === undefined ? [] : directRoutes(before));
  const routes = directRoutes(nic).filter((route) => !had.has(route));
  const own = nic.kind === 'ipvlan' ? 'lo' : nic.hostName;
  for (const deadlineMs = performance.now() + LINGER_MS; ; await pause(POLL_MS)) {
    const present = await presentRoutes(routes);
    const at = present.findIndex((other) => other !== undefined && other.dev !== own);
    if (at === -1) return;
    if (performance.now() > deadlineMs) throw taken(routes[at] ?? '', present[at] ?? {});
  }
}
