import type { Network } from '@incus/api/networks/network.js';
import type { NetworkTypeInfo } from '@incus/api/server/drivers.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { capitalised } from '../../text/format.js';

export const ENCRYPTED_KEY = 'mesh.encrypted';

export interface TypedNetwork {
  readonly network: Network;
  readonly type: NetworkTypeInfo;
}

/** Such a network has subnets, leases and ACLs. The others only stand for a host interface. */
export const isRouted = (type: NetworkTypeInfo | undefined): boolean => type !== undefined && type.routed_by !== 'external';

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

/** @param info Undefined for a host interface. */
export const networkTypeName = ({ type }: Network, info: NetworkTypeInfo | undefined): string =>
  info?.label ?? (type === 'vlan' ? 'VLAN' : capitalised(type));
