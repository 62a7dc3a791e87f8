/** The addresses that are not public, as seen from this host. */
import { networkInterfaces } from 'node:os';
import { contains, formatCidr, type IpInterface, networkOf, parseSubnet, positionOf } from './ip-address.js';

/** The last is the platform address of Azure's hosts. */
export const PRIVATE_IPV4 = ['10.0.0.0/8', '100.64.0.0/10', '172.16.0.0/12', '192.0.0.0/24', '192.168.0.0/16', '168.63.129.16/32'];

/** This host, link-local, multicast and reserved addresses. */
export const NEVER_REACHED = ['0.0.0.0/8', '127.0.0.0/8', '169.254.0.0/16', '224.0.0.0/3'];

/** This host, a site's own NAT64, and unique local, link-local and multicast addresses. */
const PRIVATE_IPV6 = ['::/64', '64:ff9b:1::/48', 'fc00::/6'];

/** DHCPv6 gives out single addresses of the LAN's prefix. */
export const hostSubnets = (): string[] =>
  Object.values(networkInterfaces()).flatMap((addresses = []) =>
    addresses.map(({ cidr, address }) => (cidr ?? address).replace(/\/128$/, '/64')),
  );

/**
 * A LAN may have public addresses, as is usual with IPv6. So the subnets of the host's interfaces count too.
 * @param others Further addresses and subnets. Other texts are ignored.
 * @returns None overlaps another.
 */
export function internalSubnets(others: readonly string[]): string[] {
  const subnets = [...PRIVATE_IPV4, ...NEVER_REACHED, ...PRIVATE_IPV6, ...hostSubnets(), ...others].flatMap(
    (text) => parseSubnet(text) ?? [],
  );
  const ordered = subnets.map(networkOf).sort((a, b) => Number(positionOf(a.address) - positionOf(b.address)) || a.prefix - b.prefix);
  const apart: IpInterface[] = [];
  for (const subnet of ordered) {
    const previous = apart.at(-1);
    if (previous === undefined || !contains(previous, subnet.address)) apart.push(subnet);
  }
  return apart.map(formatCidr);
}
