/** Forwards and load balancers of a mesh network. Every member has the rules of all of them. */
import { isDeepStrictEqual } from 'node:util';
import { conflict } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { canonicalValue } from '../addresses/canonical-values.js';
import { formatCidr } from '../addresses/ip-address.js';
import { enableHairpin } from '../bridge/hairpin-ports.js';
import type { BackendStatus, MeshBalancer } from '../config/mesh-spec.js';
import type { AddressForward, NetworkSpec } from '../driver.js';
import { forwardLines } from '../firewall/forward-rules.js';
import { chain, policyOf } from '../firewall/nft-network.js';
import { guardChains, guardedDnat, setsOf } from '../floating/address-guard.js';
import { hasAddress, linkAddresses } from '../floating/lan.js';
import { followingLines } from './following-forwards.js';
import type { MeshPlan } from './mesh-plan.js';

export const listenAddressesOf = ({ forwards = [], mesh }: NetworkSpec): string[] =>
  [...forwards, ...(mesh?.listeners?.balancers ?? [])].map(({ listenAddress }) => listenAddress);

export const listenerChains = (bridge: string): string[] => [...guardChains(bridge), `lstpstrt.${bridge}`];

/** Chains of the table `inet`. */
export function listenerLines(plan: MeshPlan): string[] {
  const { spec, bridge } = plan;
  const addresses = listenAddressesOf(spec);
  if (addresses.length === 0) return [];
  const dnat = [...forwardLines({}, spec.forwards ?? []).dnat, ...(spec.mesh?.listeners?.balancers ?? []).flatMap(balancerLines)];
  return [
    ...guardedDnat(bridge, addresses, dnat),
    // Before the NAT of the whole network.
    ...chain(`lstpstrt.${bridge}`, 'nat hook postrouting priority 99', [...followingLines(plan), ...sourceLines(plan, addresses)]),
  ];
}

/** For the input hook. The gateway or a member as the target would open the host's own services on the listen address. */
export const notToHost = ({ spec }: MeshPlan): string[] =>
  setsOf(listenAddressesOf(spec)).map(([ip, set]) => `ct status dnat ct direction original ct original ${ip} daddr ${set} drop`);

/**
 * Each rank is used only if those before it are empty. The instances of a silent member run on if only its daemon is down, and a guest may
 * have given itself an address that no NIC has.
 */
const RANKS: readonly (readonly BackendStatus[])[] = [['online', 'unknown'], ['silent'], ['vacant']];

/** For each port of a load balancer, a forward to each backend that gets its connections. */
export function balancedForwards({ listenAddress, backends, ports }: MeshBalancer): AddressForward[][] {
  const byName = new Map(backends.map((backend) => [backend.name, backend]));
  return ports.map(({ protocol, listen_port, target_backend: names }) => {
    const named = names.flatMap((name) => byName.get(name) ?? []);
    const used = RANKS.map((rank) => named.filter(({ status }) => rank.includes(status))).find((some) => some.length > 0) ?? [];
    return used.map(({ target_address, target_port }) => {
      const port = { description: '', protocol, listen_port, target_port, target_address: canonicalValue(target_address) };
      return { listenAddress, config: {}, ports: [port] };
    });
  });
}

/** Backends take turns: the first of three gets every third connection, the second every other of the rest. */
function balancerLines(balancer: MeshBalancer): string[] {
  return balancedForwards(balancer).flatMap((used) =>
    used.flatMap((forward, index) => {
      const turn = index === used.length - 1 ? '' : ` numgen inc mod ${used.length - index} 0`;
      return forwardLines({}, [forward]).dnat.map((line) => line.replace(' dnat ', `${turn} dnat `));
    }),
  );
}

/**
 * Replies must pass the member that has translated the connection. A local target sends them to its gateway, unless the client is in its
 * subnet. Any other target would send them to a different member, so it sees this member's own address as the client.
 */
function sourceLines({ spec, settings, own }: MeshPlan, addresses: readonly string[]): string[] {
  const local = new Map(setsOf(spec.mesh?.listeners?.localTargets ?? []));
  return setsOf(addresses).flatMap(([ip, set]) => {
    const field = ip === 'ip' ? 'ipv4' : 'ipv6';
    const [family, source] = [settings[field], own?.[field]];
    if (family === undefined || !source) return [];
    const forwarded = `ct status dnat ct original ${ip} daddr ${set}`;
    return [
      ...(local.has(ip) ? [`${forwarded} ${ip} daddr ${local.get(ip)} ${ip} saddr != ${formatCidr(family.subnet)} accept`] : []),
      `${forwarded} snat ${ip} to ${source}`,
    ];
  });
}

/** Only each member knows all its addresses. It holds a floating one only after these rules were applied. @throws Fault `conflict` */
export function requireForeignListeners(before: NetworkSpec, after: NetworkSpec): void {
  const known = new Set(listenAddressesOf(before));
  const added = listenAddressesOf(after).filter((address) => !known.has(address));
  const present = added.length === 0 ? [] : linkAddresses();
  const own = added.find((address) => hasAddress(present, address));
  if (own !== undefined) throw conflict(`Listen address ${quote(own)} is an address of this member`);
}

export function differsInListenersOnly(before: NetworkSpec, after: NetworkSpec): boolean {
  const others = ({ id, config, acls, mesh }: NetworkSpec): object => ({ id, config, acls, mesh: { ...mesh, listeners: undefined } });
  return isDeepStrictEqual(others(before), others(after));
}

export async function letTargetsBack({ spec, bridge, tunnel }: MeshPlan): Promise<void> {
  if (listenAddressesOf(spec).length > 0) await enableHairpin(bridge, (port) => port !== tunnel?.name, policyOf(spec) !== undefined);
}
