import { isTrueOrEmpty, listItems } from '@incus/api/values/go-text.js';
import {
  formatCidr,
  formatIp,
  networkOf,
  nthAddress,
  parseCidr,
  parseIp,
  type IpAddress,
  type IpFamily,
  type IpInterface,
} from '../addresses/ip-address.js';
import type { OvnNetwork } from './ovn-network.js';

/** A subnet of a network with the address of the router in it. */
export interface OvnSubnet {
  readonly family: IpFamily;
  readonly gateway: IpInterface;
  readonly address: string;
  /** In CIDR notation. */
  readonly subnet: string;
}

/** The subnet of each address family that the network has. */
export const subnetsOf = (config: OvnNetwork['config']): OvnSubnet[] =>
  ([4, 6] as const).flatMap((family) => {
    const gateway = parseCidr(config[`ipv${family}.address`] ?? '');
    if (gateway === undefined) return [];
    return [{ family, gateway, address: formatIp(gateway.address), subnet: formatCidr(networkOf(gateway)) }];
  });

/** The gateway of an uplink. A bridge is its own gateway. */
export const uplinkGateway = (config: OvnNetwork['config'], family: IpFamily): IpInterface | undefined =>
  parseCidr(config[`ipv${family}.address`] || (config[`ipv${family}.gateway`] ?? ''));

/** Address of the router on the uplink, with its subnet. */
export const outsideAddress = ({ config, uplink }: Pick<OvnNetwork, 'config' | 'uplink'>, family: IpFamily): IpInterface | undefined => {
  const gateway = uplink === undefined ? undefined : uplinkGateway(uplink.config, family);
  const address = parseIp(config[`volatile.network.ipv${family}.address`] ?? '');
  return gateway === undefined || address === undefined ? undefined : { address, prefix: gateway.prefix };
};

/** The source address of the health checks of load balancers. No instance gets it. */
export const probeAddress = ({ gateway }: OvnSubnet): IpAddress => nthAddress(networkOf(gateway), -2);

export const dnsDomain = (config: OvnNetwork['config']): string => config['dns.domain'] || 'incus';

export const searchDomains = (config: OvnNetwork['config']): string => {
  const domains = listItems(config['dns.search']);
  return (domains.length === 0 ? [dnsDomain(config)] : domains).join(',');
};

/** DNS servers for instances: the network's, else those of the uplink, else the router. */
export function nameServers({ config, uplink }: Pick<OvnNetwork, 'config' | 'uplink'>, family: IpFamily): string[] {
  const own = listItems(config['dns.nameservers']);
  const above = listItems(uplink?.config['dns.nameservers']);
  const ofFamily = (servers: readonly string[]): string[] => servers.filter((server) => parseIp(server)?.family === family);
  if (own.length > 0) return ofFamily(own);
  const gateway = uplinkGateway(uplink?.config ?? {}, family);
  if (above.length > 0 || gateway !== undefined)
    return above.length > 0 ? ofFamily(above) : [formatIp(gateway?.address ?? { family, value: 0n })];
  return subnetsOf(config)
    .filter((subnet) => subnet.family === family)
    .map(({ address }) => address);
}

/** Called for every NIC of a large network, so it does not parse the addresses again. */
export const hasDhcp = (config: OvnNetwork['config'], family: IpFamily): boolean =>
  config[`ipv${family}.address`]?.includes('/') === true && isTrueOrEmpty(config[`ipv${family}.dhcp`]);
