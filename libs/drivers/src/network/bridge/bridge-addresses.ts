import { invalid } from '@incus/base/fault.js';
import { compareAddresses, type IpNetwork, parseCidr, parseIp } from '@incus/api/values/address.js';
import { isTrueOrEmpty, listItems, quote } from '@incus/api/values/go-text.js';
import { hostAddressError, isWithin } from '@incus/api/values/host-address.js';
import { checkBgpPasswords } from '../config/bgp-peers.js';

type Config = Readonly<Record<string, string>>;

/**
 * Refuses addresses of a bridge that cannot work on its subnet, and BGP passwords that are too long. This is separate from the checks of
 * single values, so that a network with such stored addresses still starts and can be changed.
 * @param former The stored configuration. Its addresses are not checked again unless the subnet changes.
 * @throws Fault `invalid` naming the key
 */
export function checkBridgeAddresses(name: string, config: Config, former: Config = {}): void {
  checkBgpPasswords(name, config, former);
  for (const family of ['ipv4', 'ipv6'] as const) {
    const own = `${family}.address`;
    const subnet = parseCidr(config[own] ?? '');
    const isNew = (key: string): boolean => config[key] !== former[key] || config[own] !== former[own];
    for (const [key, check] of Object.entries(CHECKS)) {
      const [full, value] = [`${family}.${key}`, config[`${family}.${key}`] ?? ''];
      const error = value === '' || !isNew(full) ? undefined : check(value, subnet, isTrueOrEmpty(config[`${family}.dhcp`]));
      if (error !== undefined) throw invalid(`Invalid value for network ${quote(name)} option ${quote(full)}: ${error}`);
    }
  }
}

type AddressCheck = (value: string, subnet: IpNetwork | undefined, hasDhcp: boolean) => string | undefined;

const CHECKS: Readonly<Record<string, AddressCheck>> = {
  address: (value, subnet, hasDhcp) => {
    if (subnet === undefined) return undefined;
    const error = hostAddressError(subnet.address, subnet);
    if (error !== undefined) return `${quote(value)} cannot be the address of a bridge: ${error}`;
    const isFull = subnet.address.family === 4 && subnet.prefixLength > 30 && hasDhcp;
    return isFull ? `${quote(value)} leaves no addresses for DHCP. Use a shorter prefix, or set ipv4.dhcp to false` : undefined;
  },
  'dhcp.gateway': (value, subnet) => (value === 'none' ? undefined : withinError(value, subnet)),
  'dhcp.ranges': (value, subnet) => {
    for (const range of listItems(value)) {
      const [first = '', last = ''] = range.split('-');
      const [start, end] = [parseIp(first.trim()), parseIp(last.trim())];
      const isReversed = start !== undefined && end !== undefined && compareAddresses(start, end) > 0;
      const error = isReversed ? 'Its end comes before its start' : (withinError(first, subnet) ?? withinError(last, subnet));
      if (error !== undefined) return `Invalid IP range ${quote(range)}: ${error}`;
    }
    return undefined;
  },
  'nat.address': (value) => {
    const address = parseIp(value);
    const error = address === undefined ? undefined : hostAddressError(address);
    return error === undefined ? undefined : `Nothing can be sent from ${quote(value)}: ${error}`;
  },
};

function withinError(text: string, subnet: IpNetwork | undefined): string | undefined {
  const address = parseIp(text.trim());
  if (subnet === undefined || address === undefined) return undefined;
  if (!isWithin(address, subnet)) return `${quote(text)} is not within the network's subnet`;
  const error = address.family === 4 ? hostAddressError(address, subnet) : undefined;
  return error === undefined ? undefined : `${quote(text)} cannot be given to an instance: ${error}`;
}
