import { type IpAddress, networkAddress, parseCidr, parseIp } from '@incus/api/values/address.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { YamlValue } from '../yaml-value.js';
import { given, oneOf, requireKnownKeys } from './known-keys.js';

const RANGES_MAX = 16;

const numberOf = ({ bytes }: IpAddress): bigint => bytes.reduce((sum, byte) => sum * 256n + BigInt(byte), 0n);

function addressText(number: bigint, family: 4 | 6): string {
  if (family === 4) return [24n, 16n, 8n, 0n].map((shift) => (number >> shift) & 255n).join('.');
  const groups = Array.from({ length: 8 }, (_, at) => ((number >> BigInt(112 - 16 * at)) & 0xffffn).toString(16));
  // A URL has the canonical form.
  return new URL(`http://[${groups.join(':')}]`).hostname.slice(1, -1);
}

interface Subnet {
  readonly family: 4 | 6;
  readonly prefixLength: number;
  readonly first: bigint;
  readonly last: bigint;
}

function subnetOf(value: YamlValue): Subnet {
  const network = parseCidr(value.text()) ?? value.fail('expected a subnet such as 172.20.0.0/24');
  const [{ address, prefixLength }, first] = [network, numberOf(networkAddress(network))];
  return { family: address.family, prefixLength, first, last: first + (1n << BigInt(address.bytes.length * 8 - prefixLength)) - 1n };
}

function addressIn({ family, first, last }: Subnet, value: YamlValue): bigint {
  const address = parseIp(value.text()) ?? value.fail('expected an IP address');
  const number = numberOf(address);
  return address.family === family && number > first && number < last ? number : value.fail("the address is outside the network's subnet");
}

/** Keeps a service without a static address from taking one that a later service needs. */
function freeRanges(subnet: Subnet, range: Subnet, taken: readonly bigint[]): string {
  const [before, after] = [
    range.first > subnet.first ? range.first - 1n : subnet.first,
    range.last < subnet.last ? range.last + 1n : subnet.last,
  ];
  const bounds = [before, ...taken.filter((one) => one > before && one < after).sort((a, b) => Number(a - b)), after];
  const gaps = bounds
    .slice(1)
    .map((end, at) => [bounds[at]! + 1n, end - 1n] as const)
    .filter(([from, to]) => from <= to);
  const largest = new Set(gaps.toSorted(([a, b], [c, d]) => Number(d - c - (b - a))).slice(0, RANGES_MAX));
  return gaps
    .filter((gap) => largest.has(gap))
    .map((gap) => gap.map((one) => addressText(one, subnet.family)).join('-'))
    .join(',');
}

/** `ipvN.address` and the keys for its ranges. @param statics The static addresses of services in this family. */
export function subnetKeys(ipam: YamlValue, family: 4 | 6, statics: readonly YamlValue[]): ConfigMap {
  requireKnownKeys(ipam, ['driver', 'config']);
  oneOf(ipam.get('driver'), ['default']);
  const [entry, second] = ipam
    .get('config')
    .items()
    .filter((one) => subnetOf(one.get('subnet')).family === family);
  second?.fail(`a network has one IPv${family} subnet. Remove this one`);
  if (entry === undefined)
    return statics[0]?.fail('a static address needs a subnet under "ipam.config" of its network') ?? { [`ipv${family}.address`]: 'auto' };
  requireKnownKeys(entry, ['subnet', 'gateway', 'ip_range', 'aux_addresses']);
  const [subnet, range] = [subnetOf(entry.get('subnet')), entry.get('ip_range')];
  const gateway = entry.get('gateway').isGiven ? addressIn(subnet, entry.get('gateway')) : subnet.first + 1n;
  const taken = [...statics, ...entry.get('aux_addresses').entries().values()].map((value) => addressIn(subnet, value));
  for (const [at, value] of statics.entries()) {
    if (taken[at] === gateway) value.fail('the gateway has this address. Choose a different one, or set "gateway" under "ipam.config"');
  }
  const isDivided = taken.length > 0 || range.isGiven;
  return given({
    [`ipv${family}.address`]: `${addressText(gateway, family)}/${subnet.prefixLength}`,
    [`ipv${family}.dhcp.ranges`]: isDivided && freeRanges(subnet, range.isGiven ? subnetOf(range) : subnet, [gateway, ...taken]),
    // Otherwise a NIC's address follows from its MAC address, which needs a /64.
    'ipv6.dhcp.stateful': family === 6 && (isDivided || subnet.prefixLength !== 64) && 'true',
  });
}
