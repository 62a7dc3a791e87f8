import { Fault } from '@incus/base/fault.js';
import type { BridgeSettings, FamilySettings } from '../config/bridge-settings.js';
import { contains, eui64Address, formatIp, nthAddress, parseIp, type IpAddress, type IpFamily } from '../addresses/ip-address.js';
import { hostFileName, parseHostLine } from './dnsmasq-hosts.js';
import type { DnsmasqPaths } from './dnsmasq-args.js';
import type { NicReservation } from '../driver.js';
import type { LeaseReader } from './lease-reader.js';
import { parseLeaseFile } from './leases.js';
import { leaseNameOf } from './project-names.js';
import { parseRange, type IpRange } from '../config/network-rules.js';
import { unlessMissing } from '../links/link-files.js';
import { readdir, readFile } from '../../host/lanes/files.js';

/** The addresses in use on a network, from the view of one NIC. */
export interface Allocations {
  /** Reserved for this NIC already. */
  readonly own: IpAddress | undefined;
  /** Leased to this NIC's MAC address by DHCP. Only IPv4 leases have a MAC address. */
  readonly leased: IpAddress | undefined;
  /** Everything reserved or leased, by value. */
  readonly used: ReadonlySet<bigint>;
}

function rangesOf(settings: BridgeSettings, family: IpFamily): IpRange[] {
  const texts = family === 4 ? settings.dhcp4.ranges : settings.dhcp6.ranges;
  return texts.flatMap((text) => {
    const range = parseRange(text, undefined);
    return typeof range === 'string' ? [] : [range];
  });
}

function isValid(address: IpAddress, subnet: FamilySettings, ranges: readonly IpRange[]): boolean {
  if (!contains(subnet.subnet, address)) return false;
  return ranges.length === 0 || ranges.some(({ start, end }) => address.value >= start && address.value <= end);
}

/**
 * A fixed address for a NIC that may use no other: the one it has, else its SLAAC address (IPv6), else the first free
 * one of the DHCP ranges.
 * @returns undefined when the network gives out no addresses of this family.
 * @throws Fault `internal` when the ranges are used up.
 */
export function allocateAddress(settings: BridgeSettings, family: IpFamily, hwaddr: string, taken: Allocations): IpAddress | undefined {
  const net = family === 4 ? settings.ipv4 : settings.ipv6;
  if (net === undefined) return undefined;
  if (!net.dhcp) return family === 6 && settings.advertises ? eui64Address(net.subnet, hwaddr) : undefined;
  const ranges = rangesOf(settings, family);
  for (const current of [taken.own, taken.leased]) if (current !== undefined && isValid(current, net, ranges)) return current;
  const gateway = net.gateway.address.value;
  const free = (value: bigint): boolean => value !== gateway && !taken.used.has(value);
  // Without DHCPv6 ranges, the client uses its SLAAC address.
  if (family === 6 && (!settings.dhcp6.stateful || ranges.length === 0)) {
    const own = eui64Address(net.subnet, hwaddr);
    if (own !== undefined && free(own.value)) return own;
  }
  const whole = { start: nthAddress(net.subnet, 1).value, end: nthAddress(net.subnet, family === 4 ? -2 : -1).value };
  for (const { start, end } of ranges.length > 0 ? ranges : [whole]) {
    // Ends after as many steps as there are taken addresses, at most.
    for (let value = start; value <= end; value += 1n) if (free(value)) return { family, value };
  }
  throw new Fault('internal', 'No available IP could not be found');
}

const orNothing = async <T>(read: Promise<T>, nothing: T): Promise<T> => (await unlessMissing(read)) ?? nothing;

/** Everything reserved or leased on a network, as its files have it. */
export interface NetworkAddresses {
  /** By file name. */
  readonly reserved: ReadonlyMap<string, ReturnType<typeof parseHostLine>>;
  readonly leases: ReturnType<typeof parseLeaseFile>['leases'];
}

export async function readAddresses(paths: Pick<DnsmasqPaths, 'hosts'>, leaseFile: LeaseReader): Promise<NetworkAddresses> {
  const names = await orNothing(readdir(paths.hosts), []);
  const reserved = await Promise.all(names.map(async (name) => [name, await readReservation(paths, name)] as const));
  return { reserved: new Map(reserved), leases: parseLeaseFile(await leaseFile.whole()).leases };
}

/** Reads the reservation in one hosts file, which may be missing. A network can have thousands, so this reads no others. */
export const readReservation = async (paths: Pick<DnsmasqPaths, 'hosts'>, fileName: string): Promise<ReturnType<typeof parseHostLine>> =>
  parseHostLine(await orNothing(readFile(`${paths.hosts}/${fileName}`, 'utf8'), ''));

/** Reservations have a file each, so they are read only when leases leave at most this many addresses. */
const NEARLY_FULL = 16;

/** Whether dnsmasq has no IPv4 address left for a MAC address. */
export async function isRangeFull(
  settings: BridgeSettings,
  paths: Pick<DnsmasqPaths, 'hosts'>,
  leaseFile: LeaseReader,
  hwaddr: string,
): Promise<boolean> {
  const { ipv4 } = settings;
  if (ipv4 === undefined) return false;
  const configured = rangesOf(settings, 4);
  const ranges = configured.length > 0 ? configured : [{ start: nthAddress(ipv4.subnet, 2).value, end: nthAddress(ipv4.subnet, -2).value }];
  const size = ranges.reduce((sum, { start, end }) => sum + Number(end - start) + 1, 0);
  const leaseCount = (await leaseFile.whole()).match(/^\d+ \S+ \d+\./gm)?.length ?? 0;
  if (size - leaseCount > NEARLY_FULL) return false;
  const { reserved, leases } = await readAddresses(paths, leaseFile);
  const holders = [...leases, ...[...reserved.values()].map((host) => ({ hwaddr: host.hwaddr, address: host.ipv4 ?? '' }))];
  const taken = holders.filter((one) => one.hwaddr !== hwaddr.toLowerCase()).flatMap(({ address }) => parseIp(address) ?? []);
  return new Set([ipv4.gateway.address, ...taken].filter((one) => isValid(one, ipv4, ranges)).map(formatIp)).size >= size;
}

type Fixed = Readonly<Record<'ipv4' | 'ipv6', string | undefined>>;

/** Whether two NICs have the same fixed address. */
export const sharesAddress = (a: Fixed, b: Fixed): boolean =>
  (['ipv4', 'ipv6'] as const).some((field) => {
    const [one, other] = [parseIp(a[field] ?? ''), parseIp(b[field] ?? '')];
    return one !== undefined && other !== undefined && one.value === other.value;
  });

/** Drops a NIC's fixed addresses that are reserved for a different MAC address: dnsmasq would give them to neither NIC. */
export function yielded(nic: NicReservation, { reserved }: NetworkAddresses): NicReservation {
  const others = [...reserved.values()].filter(({ hwaddr }) => hwaddr !== nic.hwaddr.toLowerCase());
  const kept = (field: 'ipv4' | 'ipv6'): string | undefined => {
    const mine = { ipv4: undefined, ipv6: undefined, [field]: nic[field] };
    return others.some((other) => sharesAddress(other, mine)) ? undefined : nic[field];
  };
  return { ...nic, ipv4: kept('ipv4'), ipv6: kept('ipv6') };
}

/** Gives a NIC the addresses of its own hosts file, where its configuration has none. It needs no pin for those, or for an absent family. */
export function withKeptAddresses(settings: BridgeSettings, nic: NicReservation, own: ReturnType<typeof parseHostLine>): NicReservation {
  const kept = (family: IpFamily): string | undefined => {
    const field = family === 4 ? 'ipv4' : 'ipv6';
    const [address, net] = [parseIp(own[field] ?? ''), settings[field]];
    if (nic.config?.[`${field}.address`] || own.hwaddr !== nic.hwaddr.toLowerCase()) return nic[field];
    return address && net && isValid(address, net, rangesOf(settings, family)) ? own[field] : nic[field];
  };
  const [ipv4, ipv6] = [kept(4), kept(6)];
  const pin = (nic.pin ?? []).filter((family) => (family === 4 ? settings.ipv4 && !ipv4 : settings.ipv6 && !ipv6));
  return { ...nic, ipv4, ipv6, pin };
}

/** Gives a NIC the addresses it is pinned to, where its configuration has none. */
export function pinAddresses(settings: BridgeSettings, nic: NicReservation, there: NetworkAddresses): NicReservation {
  const key = hostFileName(nic);
  const own = there.reserved.get(key);
  const hwaddr = nic.hwaddr.toLowerCase();
  const value = (text: string | undefined): bigint[] => {
    const ip = text === undefined ? undefined : parseIp(text);
    return ip === undefined ? [] : [ip.value];
  };
  const pick = (family: IpFamily): string | undefined => {
    const field = family === 4 ? 'ipv4' : 'ipv6';
    if (nic[field] !== undefined || nic.pin?.includes(family) !== true) return nic[field];
    const others = [...there.reserved].filter(([name]) => name !== key).flatMap(([, host]) => value(host[field]));
    const leases = there.leases.filter((lease) => lease.address.includes(':') === (family === 6));
    // A lease of DHCPv6 has no MAC address.
    const leased = leases.find((lease) =>
      family === 4 ? lease.hwaddr === hwaddr : lease.hostname === leaseNameOf(nic.instanceKey),
    )?.address;
    const used = new Set([...others, ...leases.flatMap((lease) => value(lease.address))]);
    const address = allocateAddress(settings, family, hwaddr, { own: parseIp(own?.[field] ?? ''), leased: parseIp(leased ?? ''), used });
    return address === undefined ? undefined : formatIp(address);
  };
  return { ...nic, ipv4: pick(4), ipv6: pick(6) };
}
