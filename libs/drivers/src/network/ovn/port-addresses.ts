import { Fault } from '@incus/base/fault.js';
import { listItems } from '@incus/api/go-text.js';
import { eui64Address, formatIp, networkOf, nthAddress, parseCidr, parseIp } from '../ip-address.js';
import { parseRange } from '../network-rules.js';
import { probeAddress, subnetsOf, type OvnSubnet } from './ovn-addresses.js';
import type { OvnNetwork } from './ovn-network.js';

/** What is asked for an interface. */
export interface WantedAddresses {
  readonly hwaddr: string;
  /** Fixed by the configuration. */
  readonly ipv4: string | undefined;
  readonly ipv6: string | undefined;
  /** It is to have none at all. */
  readonly isBare: boolean;
  /** What it has so far. */
  readonly current: string | undefined;
}

export interface PortAddresses {
  readonly ipv4: string | undefined;
  readonly ipv6: string | undefined;
}

/**
 * Gives the interfaces of a network their addresses, so that each is known before it is used: fixed ones as configured, then what an
 * interface had, then the first free one. IPv6 addresses are those that hosts give themselves.
 */
export class PortAddressing {
  private readonly subnet4: OvnSubnet | undefined;
  private readonly subnet6: OvnSubnet | undefined;
  private readonly taken: Set<string>;
  private readonly ranges: readonly AddressRange[];
  /** All before it are taken. */
  private next: { range: number; value: number } | undefined;

  /** @param taken IPv4 addresses that others have. */
  constructor(config: OvnNetwork['config'], taken: Iterable<string>) {
    const subnets = subnetsOf(config);
    [this.subnet4, this.subnet6] = ([4, 6] as const).map((family) => subnets.find((subnet) => subnet.family === family));
    this.taken = new Set(taken);
    this.ranges = dynamicRanges(config);
    if (this.subnet4 !== undefined) this.taken.add(this.subnet4.address).add(formatIp(probeAddress(this.subnet4)));
  }

  /** @throws Fault `internal` when no address is left. */
  assign({ hwaddr, ipv4, ipv6, isBare, current }: WantedAddresses): PortAddresses {
    if (isBare) return { ipv4: undefined, ipv6: undefined };
    const own = this.subnet6 && eui64Address(networkOf(this.subnet6.gateway), hwaddr);
    return {
      ipv4: ipv4 ?? (this.subnet4 === undefined ? undefined : (this.keep(current) ?? this.pick())),
      ipv6: ipv6 ?? (own === undefined ? undefined : formatIp(own)),
    };
  }

  private keep(current: string | undefined): string | undefined {
    if (current === undefined || this.taken.has(current)) return undefined;
    const value = ipv4Number(current);
    if (!this.ranges.some(({ start, end }) => value >= start && value <= end)) return undefined;
    this.taken.add(current);
    return current;
  }

  private pick(): string {
    const { ranges } = this;
    let { range, value } = this.next ?? { range: 0, value: ranges[0]?.start ?? 0 };
    for (; range < ranges.length; range += 1, value = ranges[range]?.start ?? 0)
      for (; value <= (ranges[range]?.end ?? -1); value += 1) {
        const address = ipv4Text(value);
        if (this.taken.has(address)) continue;
        this.taken.add(address);
        this.next = { range, value };
        return address;
      }
    throw new Fault('internal', 'Insufficient dynamic addresses allocated: the network has no free IPv4 address');
  }
}

/** Of interfaces with the same fixed address, such as copies, the first has it. @param held Addresses that none of them gets. */
export function withUniqueAddresses<Nic extends PortAddresses>(nics: readonly Nic[], held: readonly string[] = []): Nic[] {
  const seen = new Set(held);
  const unique = (text: string | undefined): string | undefined => {
    const ip = text === undefined ? undefined : parseIp(text);
    const address = ip && formatIp(ip);
    if (address === undefined || seen.has(address)) return undefined;
    seen.add(address);
    return address;
  };
  return nics.map((nic) => ({ ...nic, ipv4: unique(nic.ipv4), ipv6: unique(nic.ipv6) }));
}

/** IPv4 addresses as numbers: a large network has many thousands to look at. */
interface AddressRange {
  readonly start: number;
  readonly end: number;
}

/** @returns NaN, or a number outside of all ranges, for a text that is no address. */
const ipv4Number = (text: string): number => text.split('.').reduce((value, part) => value * 256 + Number(part), 0);

const ipv4Text = (value: number): string => `${value >>> 24}.${(value >>> 16) & 255}.${(value >>> 8) & 255}.${value & 255}`;

/** From which instances get IPv4 addresses that they did not ask for. */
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
