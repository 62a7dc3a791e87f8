import type { Network } from '@incus/api/networks/network.js';
import { isTrue } from '@incus/api/values/go-text.js';

/** Bridges, mesh and OVN networks have subnets, leases, forwards and ACLs. The other types only stand for a host interface. */
export const isRouted = ({ managed, type }: Pick<Network, 'managed' | 'type'>): boolean =>
  managed && ['bridge', 'mesh', 'ovn'].includes(type);

export interface Subnet {
  readonly family: 'IPv4' | 'IPv6';
  /** The gateway with the prefix length. */
  readonly address: string;
  readonly hasNat: boolean;
}

export function subnetsOf({ config }: Network): Subnet[] {
  return (['IPv4', 'IPv6'] as const).flatMap((family) => {
    const key = family.toLowerCase();
    const address = config[`${key}.address`] ?? config[`${key}.gateway`] ?? '';
    return address.includes('/') ? [{ family, address, hasNat: isTrue(config[`${key}.nat`]) }] : [];
  });
}

export const aclsOf = ({ config }: Pick<Network, 'config'>): string[] =>
  (config['security.acls'] ?? '')
    .split(',')
    .map((name) => name.trim())
    .filter(Boolean);

export const networkTypeName = (type: string): string => ({ ovn: 'OVN', sriov: 'SR-IOV', vlan: 'VLAN' })[type] ?? type;
