/** Whether a guest may connect to an address. Every connection passes this before it is dialled, and after each change. */
import type { EgressCause } from '@incus/api/instances/egress.js';
import { allowsEgress, egressKindOf, type EgressRule } from '@incus/api/instances/egress-config.js';
import { contains, type IpInterface, parseIp, parseSubnet } from '../addresses/ip-address.js';
import { NEVER_REACHED, PRIVATE_IPV4 } from '../addresses/internal-addresses.js';
import { routerOf, STAND_INS } from '../config/egress-spec.js';
import type { GatewayState, ServedGuest } from './gateway-state.js';

const NEVER = [...NEVER_REACHED, STAND_INS];
const NONE: readonly string[] = [];

/** `name` is the host name, the address or the `@instance` that the list must allow. */
export interface Destination extends EgressRule {
  readonly address: string;
}

const parsedLists = new WeakMap<readonly string[], readonly IpInterface[]>();

export function isWithin(subnets: readonly string[], text: string): boolean {
  const parsed = parsedLists.get(subnets) ?? subnets.flatMap((subnet) => parseSubnet(subnet) ?? []);
  parsedLists.set(subnets, parsed);
  const address = parseIp(text);
  return address !== undefined && parsed.some((subnet) => contains(subnet, address));
}

export const isNeverReached = (address: string): boolean => isWithin(NEVER, address);

export const isPrivate = ({ ownSubnets }: GatewayState, address: string): boolean =>
  isWithin(PRIVATE_IPV4, address) || isWithin(ownSubnets, address);

/** @returns Undefined if the guest may connect. The caller has made sure that the address belongs to the name. */
export function refusalOf(state: GatewayState, guest: ServedGuest, destination: Destination): EgressCause | undefined {
  const { name, port, address } = destination;
  if (!allowsEgress(guest.allow, destination)) return 'not-allowed';
  if (egressKindOf(name) === 'instance') {
    if (!isWithin([guest.subnet], address) || address === routerOf(guest)) return 'no-instance';
    return isWithin(guest.reachableOnLink[port] ?? NONE, address) ? undefined : 'acl';
  }
  if (isNeverReached(address) || (isPrivate(state, address) && !allowsEgress(state.internal, destination))) return 'private';
  return isWithin(guest.reachable[port] ?? NONE, address) ? undefined : 'acl';
}
