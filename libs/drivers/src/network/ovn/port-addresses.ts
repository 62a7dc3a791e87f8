import { listItems } from '@incus/api/values/go-text.js';
import { eui64Address, formatIp, networkOf, nthAddress, parseCidr, parseIp } from '../addresses/ip-address.js';
import { parseRange } from '../config/network-rules.js';
import { probeAddress, subnetsOf } from './ovn-addresses.js';
import type { OvnNetwork } from './ovn-network.js';

/** The inputs for choosing a NIC's addresses. */
export interface WantedAddresses {
  readonly hwaddr: string;
  /** Fixed by the configuration. */
  readonly ipv4: string | undefined;
  readonly ipv6: string | undefined;
  /** The NIC must have no address. */
  readonly isBare: boolean;
  /** The IPv4 address that the cluster's database has for it. */
  readonly stored: string | undefined;
  /** The IPv4 address of its port in OVN. */
  readonly current: string | undefined;
}

export interface PortAddresses {
  readonly ipv4: string | undefined;
  readonly ipv6: string | undefined;
}

/**
 * Assigns the addresses of a network's NICs. A NIC gets its fixed address, else its stored one, else that of its port, else the first free
 * one. IPv6 addresses follow from SLAAC.
 * @param nics Those of older instances first: they win where two claim one address, as a copy and its original do.
 * @param inUse IPv4 addresses of all ports in OVN. None of them is given to a different NIC as a free one.
 * @returns Undefined for a NIC when no address is left.
 */
export function assignAddresses(
  config: OvnNetwork['config'],
  nics: readonly WantedAddresses[],
  inUse: readonly string[],
): (PortAddresses | undefined)[] {
  const subnets = subnetsOf(config);
  const [subnet4, subnet6] = ([4, 6] as const).map((family) => subnets.find((subnet) => subnet.family === family));
  const all = withUniqueAddresses(nics);
  const taken = new Set(all.flatMap(({ ipv4 }) => ipv4 ?? []));
  if (subnet4 !== undefined) taken.add(subnet4.address).add(formatIp(probeAddress(subnet4)));
  const ranges = dynamicRanges(config);
  const dynamic = subnet4 === undefined ? [] : all.filter(({ ipv4, isBare }) => ipv4 === undefined && !isBare);
  const chosen = new Map<WantedAddresses, string | undefined>();
  for (const claim of CLAIMS)
    for (const nic of dynamic) {
      const address = chosen.has(nic) ? undefined : claim(nic);
      if (address === undefined || taken.has(address)) continue;
      const value = ipv4Number(address);
      if (!ranges.some(({ start, end }) => value >= start && value <= end)) continue;
      taken.add(address);
      chosen.set(nic, address);
    }
  const free = freeAddresses(ranges, new Set([...taken, ...inUse]));
  for (const nic of dynamic) if (!chosen.has(nic)) chosen.set(nic, free.next().value);
  const prefix = subnet6 && networkOf(subnet6.gateway);
  return all.map((nic) => {
    if (nic.isBare) return { ipv4: undefined, ipv6: undefined };
    const ipv4 = nic.ipv4 ?? chosen.get(nic);
    if (ipv4 === undefined && subnet4 !== undefined) return undefined;
    const own = prefix && eui64Address(prefix, nic.hwaddr);
    return { ipv4, ipv6: nic.ipv6 ?? (own && formatIp(own)) };
  });
}

/** The strongest first. A stored address can come from elsewhere, as with an import: a NIC whose port has it goes first. */
const CLAIMS: readonly ((nic: WantedAddresses) => string | undefined)[] = [
  ({ stored, current }) => (stored === undefined || stored === current ? current : undefined),
  ({ stored }) => stored,
  ({ current }) => current,
];

function* freeAddresses(ranges: readonly AddressRange[], taken: Set<string>): Generator<string, undefined> {
  for (const { start, end } of ranges)
    for (let value = start; value <= end; value += 1) {
      const address = ipv4Text(value);
      if (taken.has(address)) continue;
      // Ranges may overlap.
      taken.add(address);
      yield address;
    }
}

/** Of NICs with the same fixed address, such as copies, the first has it. */
function withUniqueAddresses(nics: readonly WantedAddresses[]): WantedAddresses[] {
  const seen = new Set<string>();
  const unique = (text: string | undefined): string | undefined => {
    const ip = text === undefined ? undefined : parseIp(text);
    const address = ip && formatIp(ip);
    if (address === undefined || seen.has(address)) return undefined;
    seen.add(address);
    return address;
  };
  return nics.map((nic) => ({ ...nic, ipv4: unique(nic.ipv4), ipv6: unique(nic.ipv6) }));
}

/** IPv4 addresses as numbers, which is fast enough for the many thousands of a large network. */
interface AddressRange {
  readonly start: number;
  readonly end: number;
}

/** @returns NaN, or a number outside of all ranges, for an invalid address. */
const ipv4Number = (text: string): number => text.split('.').reduce((value, part) => value * 256 + Number(part), 0);

const ipv4Text = (value: number): string => `${value >>> 24}.${(value >>> 16) & 255}.${(value >>> 8) & 255}.${value & 255}`;

/** The ranges that dynamic IPv4 addresses are taken from. */
function dynamicRanges(config: OvnNetwork['config']): readonly AddressRange[] {
  const net = parseCidr(config['ipv4.address'] ?? '');
  if (net === undefined) return [];
  const own = listItems(config['ipv4.dhcp.ranges']).flatMap((text) => {
    const range = parseRange(text, net);
    return typeof range === 'string' ? [] : [range];
  });
  const ranges = own.length > 0 ? own : [{ start: nthAddress(networkOf(net), 1).value, end: nthAddress(networkOf(net), -2).value }];
  return ranges.map(({ start, end }) => ({ start: Number(start), end: Number(end) }));
}
