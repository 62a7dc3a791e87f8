/**
 * Normalizes numbers and addresses for other programs. The API reads `022` as 22, `10.0.0.0/024` as a /24 and `::ffff:10.0.0.1` as IPv4;
 * nft, ip and OVN read the first two as octal or refuse them, and read the third as IPv6.
 */

import { formatCidr, formatIp, parseCidr, parseIp } from './ip-address.js';

type Config = Readonly<Record<string, string>>;

/** One integer, address or network, or a range of these. Words such as `none` are returned unchanged. */
export function canonicalValue(text: string): string {
  if (/^[-+]?[0-9]+$/.test(text)) return BigInt(text).toString();
  const ip = parseIp(text);
  if (ip !== undefined) return formatIp(ip);
  const net = parseCidr(text);
  if (net !== undefined) return formatCidr(net);
  const ends = text.split('-');
  return ends.length === 2 ? ends.map(canonicalValue).join('-') : text;
}

/**
 * Keys of networks and NICs that hold numbers or addresses. Not `vlan`: as written it is part of an interface's name, and
 * everything else reads it as a number.
 */
const KEYS = new RegExp(
  `^(?:${[
    'ipv[46]\\.(?:address|address\\.external|gateway|host_address|nat\\.address|routes|routes\\.external)',
    'ipv[46]\\.(?:dhcp\\.(?:gateway|ranges|routes)|ovn\\.ranges)',
    'tunnel\\.[^.]*\\.(?:group|id|local|port|remote|ttl)',
    'healthcheck\\.[a-z_]+',
    '(?:bridge\\.)?mtu|dns\\.nameservers|vlan\\.tagged|target_address',
  ].join('|')})$`,
);

const canonicalList = (list: string): string =>
  list
    .split(',')
    .map((item) => canonicalValue(item.trim()))
    .join(',');

/** The configuration of a network, a load balancer or a NIC, for use in another program's commands. What is stored is unchanged. */
export function canonicalConfig(config: Config): Config {
  const result = { ...config };
  for (const [key, value] of Object.entries(config)) if (KEYS.test(key)) result[key] = canonicalList(value);
  return result;
}
