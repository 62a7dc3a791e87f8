import { networkInterfaces } from 'node:os';
import { setTimeout as pause } from 'node:timers/promises';
import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { ipBatch, ipDelete, ipShow } from '../../host/network/ip.js';
import { readSysctl, setSysctl } from '../../host/network/sysctl.js';
import { familyOf, contains, networkOf, parseCidr, parseIp } from '../../network/addresses/ip-address.js';
import type { NicSpec, RoutedAddresses } from '../spec/nic.js';
import { existsSync } from '../../host/lanes/blocking.js';

/** Adds the prefix length of a single host to an address that has none. */
export const single = (address: string): string => (address.includes('/') ? address : `${address}/${familyOf(address) === 4 ? 32 : 128}`);

const tablesFor = ({ tables }: RoutedAddresses, family: 4 | 6): number[] =>
  tables.filter((one) => one.family === family).map(({ table }) => table);

/** Lines for `ip -batch` that let the host find the addresses of a `routed` interface, whose end on the host is there already. */
export function routedLines({ hostName, routed }: NicSpec): string[] {
  if (routed === undefined) return [];
  const tablesOf = (family: 4 | 6): string[] => [
    ...(routed.vrf === undefined ? [] : [` vrf ${routed.vrf}`]),
    ...tablesFor(routed, family).map((table) => ` table ${table}`),
  ];
  const via = (family: 4 | 6): string | undefined => routed.addresses.find((address) => familyOf(address) === family);
  return [
    ...(routed.vrf === undefined ? [] : [`link set dev ${hostName} master ${routed.vrf}`]),
    ...routed.hostAddresses.map((address) => `addr replace ${single(address)} dev ${hostName}${familyOf(address) === 6 ? ' nodad' : ''}`),
    `link set dev ${hostName} up`,
    ...routed.addresses.flatMap((address) =>
      tablesOf(familyOf(address)).map((table) => `route replace ${single(address)} dev ${hostName}${table} proto boot`),
    ),
    ...routed.routes.flatMap((route) =>
      tablesOf(familyOf(route)).map((table) => `route replace ${route} via ${via(familyOf(route))} dev ${hostName}${table} proto boot`),
    ),
  ];
}

/** Lines for `ip -batch` inside of the instance. */
export const innerLines = (name: string, { addresses, gateways }: RoutedAddresses): string[] => [
  ...addresses.map((address) => `addr add ${single(address)} dev ${name}${familyOf(address) === 6 ? ' nodad' : ''}`),
  ...gateways.flatMap(({ family, via }) => {
    const everything = family === 4 ? '0.0.0.0/0' : '::/0';
    if (via === undefined) return [`route replace ${everything} dev ${name}`];
    return [`route replace ${single(via)} dev ${name}`, `route replace ${everything} via ${via} dev ${name}`];
  }),
];

/** How long to wait for a neighbour that has the address, in milliseconds. */
const PROBE_MS = 500;
const POLL_MS = 25;

/** Call before the interface exists. @throws Fault `invalid` if the host does not forward packets, or an address is in use */
export async function prepareUplink({ addresses, uplink, probed }: RoutedAddresses): Promise<void> {
  if (uplink === undefined) return;
  const proxied = addresses.map((address) => ({ address, family: familyOf(address), dev: answeringLink(address, uplink) }));
  for (const { family, dev } of proxied) {
    // The kernel forwards IPv6, and answers unicast solicitations of neighbours, only by the settings of `all`.
    const scopes = family === 4 ? [dev] : [dev, 'all'];
    for (const key of scopes.map((scope) => `net/ipv${family}/conf/${scope}/forwarding`))
      if ((await readSysctl(key)) !== '1') throw invalid(`Routed mode requires sysctl ${key.replaceAll('/', '.')}=1`);
    if (family === 6) for (const scope of scopes) await setSysctl(`net/ipv6/conf/${scope}/proxy_ndp`, '1');
  }
  await Promise.all(proxied.filter(({ family }) => probed.includes(family)).map(({ address, dev }) => requireUnused(address, dev)));
}

/** The parent, unless the address's subnet is only on an interface above it, such as its bridge or one of its VLANs. */
function answeringLink(address: string, parent: string): string {
  const ip = parseIp(address);
  const onLink = Object.entries(networkInterfaces()).flatMap(([name, list = []]) => {
    const subnets = list.flatMap(({ cidr }) => parseCidr(cidr ?? '') ?? []);
    return ip !== undefined && subnets.some((subnet) => contains(networkOf(subnet), ip)) ? [name] : [];
  });
  return onLink.includes(parent) ? parent : (onLink.find((name) => existsSync(`/sys/class/net/${parent}/upper_${name}`)) ?? parent);
}

interface ShownNeighbour {
  readonly dst?: string;
  readonly dev?: string;
  readonly lladdr?: string;
  readonly state?: readonly string[];
}

/** Probes for a neighbour with the address by ARP or NDP. */
async function requireUnused(address: string, uplink: string): Promise<void> {
  const look = async () => (await ipShow([`neigh show to ${address} dev ${uplink}`]))[0]?.[0] as ShownNeighbour | undefined;
  const inUse = invalid(`IP address ${quote(address)} in use on parent network ${quote(uplink)}`);
  // The probe would destroy a static entry of the operator.
  if ((await look())?.state?.includes('PERMANENT') === true) throw inUse;
  await ipBatch([`neigh replace ${address} dev ${uplink} use`]);
  try {
    for (const deadline = Date.now() + PROBE_MS; Date.now() < deadline; await pause(POLL_MS))
      if ((await look())?.lladdr !== undefined) throw inUse;
  } finally {
    await ipDelete([`neigh delete ${address} dev ${uplink}`]);
  }
}

export interface Proxied {
  readonly address: string;
  readonly dev: string;
  /** No route leads to it: an ipvlan interface has no end on the host. */
  readonly isShared?: boolean;
  /** Routing tables for a shared one. Default: the main one. */
  readonly tables?: readonly number[];
}

export const proxiedBy = ({ kind, routed }: NicSpec): Proxied[] =>
  routed?.uplink === undefined
    ? []
    : routed.addresses.map((address) => ({
        address,
        dev: answeringLink(address, routed.uplink ?? ''),
        ...(kind === 'ipvlan' ? { isShared: true, tables: tablesFor(routed, familyOf(address)) } : {}),
      }));

/** @param recorded The entries that the instance has added so far. @returns Those of `wanted` that are or will be the instance's. */
export async function claimableProxies(wanted: readonly Proxied[], recorded: readonly Proxied[]): Promise<Proxied[]> {
  if (wanted.length === 0) return [];
  const [present = []] = (await ipShow(['neigh show proxy'])) as ShownNeighbour[][];
  return wanted.filter(
    ({ address, dev }) =>
      recorded.some((one) => one.address === address && one.dev === dev) || !present.some((one) => one.dst === address && one.dev === dev),
  );
}

/** The kernel answers only for addresses that it would not look for on the same interface. */
const awayRoutes = (proxied: readonly Proxied[]): string[] =>
  proxied
    .filter(({ isShared }) => isShared === true)
    .flatMap(({ address, tables }) => (tables ?? ['main']).map((table) => `${single(address)} dev lo table ${table}`));

/** The interfaces on which this daemon has added or checked proxy entries. The kernel drops these when the interface goes down. */
const proxyingLinks = new Set<string>();

export const isProxyingLink = (name: string): boolean => proxyingLinks.has(name);

/** @returns The entries that the kernel lacks, although their interface exists. */
export function lostProxies(proxied: readonly Proxied[]): Promise<Proxied[]> {
  for (const { dev } of proxied) proxyingLinks.add(dev);
  return claimableProxies(
    proxied.filter(({ dev }) => existsSync(`/sys/class/net/${dev}`)),
    [],
  );
}

/** Adds proxy ARP and NDP entries for the addresses of instances. */
export async function answerFor(proxied: readonly Proxied[]): Promise<void> {
  for (const { dev } of proxied) proxyingLinks.add(dev);
  await ipBatch([
    ...awayRoutes(proxied).map((route) => `route replace ${route}`),
    ...proxied.map(({ address, dev }) => `neigh replace proxy ${address} dev ${dev}`),
  ]);
}

/** Safe to repeat. */
export async function stopAnswering(proxied: readonly Proxied[]): Promise<void> {
  await ipDelete([
    ...proxied.map(({ address, dev }) => `neigh delete proxy ${address} dev ${dev}`),
    ...awayRoutes(proxied).map((route) => `route delete ${route}`),
  ]);
}
