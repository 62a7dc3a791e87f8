import { setTimeout as pause } from 'node:timers/promises';
import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/go-text.js';
import { ipBatch, ipShow } from '../../host/ip.js';
import { run } from '../../host/process.js';
import { readSysctl, setSysctl } from '../../host/sysctl.js';
import type { NicSpec, RoutedAddresses } from '../driver.js';

export const familyOf = (address: string): 4 | 6 => (address.includes(':') ? 6 : 4);
/** An address as a network of its own, unless it names its network. */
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

/** Neighbours get this long to say that an address is theirs, in milliseconds. */
const PROBE_MS = 500;
const POLL_MS = 25;

/** Before the interface exists. @throws Fault `invalid` for a host that does not route, or an address that somebody has */
export async function prepareUplink({ addresses, uplink, probed }: RoutedAddresses): Promise<void> {
  if (uplink === undefined) return;
  for (const family of new Set(addresses.map(familyOf))) {
    const key = `net/ipv${family}/conf/${uplink}/forwarding`;
    if ((await readSysctl(key)) !== '1') throw invalid(`Routed mode requires sysctl ${key.replaceAll('/', '.')}=1`);
    if (family === 6) await setSysctl(`net/ipv6/conf/${uplink}/proxy_ndp`, '1');
  }
  await Promise.all(addresses.filter((address) => probed.includes(familyOf(address))).map((address) => requireUnused(address, uplink)));
}

/** Lets the kernel look for a neighbour with the address. */
async function requireUnused(address: string, uplink: string): Promise<void> {
  await ipBatch([`neigh replace ${address} dev ${uplink} use`]);
  try {
    for (const deadline = Date.now() + PROBE_MS; Date.now() < deadline; await pause(POLL_MS)) {
      const [[found] = []] = await ipShow([`neigh show to ${address} dev ${uplink}`]);
      if ((found as { readonly lladdr?: string } | undefined)?.lladdr !== undefined)
        throw invalid(`IP address ${quote(address)} in use on parent network ${quote(uplink)}`);
    }
  } finally {
    await run(['ip', 'neigh', 'delete', address, 'dev', uplink]);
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
        dev: routed.uplink ?? '',
        ...(kind === 'ipvlan' ? { isShared: true, tables: tablesFor(routed, familyOf(address)) } : {}),
      }));

/** The kernel answers only for addresses that it would not look for on the same interface. */
const awayRoutes = (proxied: readonly Proxied[]): string[] =>
  proxied
    .filter(({ isShared }) => isShared === true)
    .flatMap(({ address, tables }) => (tables ?? ['main']).map((table) => `${single(address)} dev lo table ${table}`));

/** The host answers on its interfaces for addresses of instances behind it. */
export async function answerFor(proxied: readonly Proxied[]): Promise<void> {
  await ipBatch([
    ...awayRoutes(proxied).map((route) => `route replace ${route}`),
    ...proxied.map(({ address, dev }) => `neigh replace proxy ${address} dev ${dev}`),
  ]);
}

/** Safe to repeat. */
export async function stopAnswering(proxied: readonly Proxied[]): Promise<void> {
  for (const { address, dev } of proxied) await run(['ip', 'neigh', 'delete', 'proxy', address, 'dev', dev]);
  for (const route of awayRoutes(proxied)) await run(['ip', 'route', 'delete', ...route.split(' ')]);
}
