import type { BridgeSettings, FamilySettings } from '../config/bridge-settings.js';
import type { IpLink } from '../links/interface-state.js';
import { formatCidr, formatIp, parseCidr, parseIp } from '../addresses/ip-address.js';

/** The current state of a bridge, as far as the daemon manages it. */
export interface ObservedBridge {
  readonly mtu: number;
  readonly hwaddr: string;
  readonly up: boolean;
  /** Global and link-local addresses, canonical CIDR. */
  readonly addresses: readonly string[];
  /** Routes with protocol `static`, canonical CIDR. Those of instances have another protocol and are not ours. */
  readonly routes: readonly string[];
}

/** A port of the bridge. Its kind shows whether it is a tunnel. */
export interface ObservedPort {
  readonly name: string;
  readonly kind: string;
}

/** @param withPorts Only when some port may be a tunnel: a busy bridge has a thousand ports. */
export const observeLines = (name: string, withPorts: boolean): string[] => [
  `addr show dev ${name}`,
  `route show table all dev ${name} proto static`,
  ...(withPorts ? [`link show master ${name}`] : []),
];

function canonicalCidr(text: string): string | undefined {
  const cidr = parseCidr(text);
  if (cidr !== undefined) return formatCidr(cidr);
  const ip = parseIp(text);
  return ip === undefined ? undefined : `${formatIp(ip)}/${ip.family === 4 ? 32 : 128}`;
}

/** Reads the answer to {@link observeLines}. */
export function parseObserved(documents: readonly (readonly unknown[])[]): { bridge: ObservedBridge; ports: ObservedPort[] } | undefined {
  const [links = [], routes = [], ports = []] = documents;
  const link = links[0] as IpLink | undefined;
  if (link === undefined) return undefined;
  const added = (link.addr_info ?? []).filter(({ family, scope }) => scope === 'global' || (family === 'inet6' && scope === 'link'));
  const bridge = {
    mtu: link.mtu,
    hwaddr: link.address ?? '',
    up: link.flags.includes('UP'),
    addresses: added.map(({ local, prefixlen }) => `${local ?? ''}/${prefixlen}`).flatMap((text) => canonicalCidr(text) ?? []),
    routes: (routes as readonly { dst?: string }[]).flatMap(({ dst = '' }) => canonicalCidr(dst) ?? []),
  };
  return { bridge, ports: (ports as readonly IpLink[]).map((port) => ({ name: port.ifname, kind: port.linkinfo?.info_kind ?? '' })) };
}

/** The bridge is made with its MAC address, so that udev does not give it one of its own. */
export function createLine(name: string, hwaddr: string): string {
  return `link add name ${name} address ${hwaddr} type bridge`;
}

const ipOf = (cidr: string): string | undefined => cidr.split('/')[0];

const families = (settings: BridgeSettings): FamilySettings[] => [settings.ipv4, settings.ipv6].filter((family) => family !== undefined);

/** What the daemon adds to a bridge: addresses and routes in canonical CIDR form, tunnels by name. */
export interface BridgeParts {
  readonly addresses: readonly string[];
  readonly routes: readonly string[];
  readonly tunnels: readonly string[];
}

export const wantedParts = (settings: BridgeSettings): BridgeParts => ({
  addresses: [...families(settings).map((family) => formatCidr(family.gateway)), ...settings.otherAddresses],
  routes: families(settings).flatMap((family) => family.routes.flatMap((route) => canonicalCidr(route) ?? [])),
  tunnels: settings.tunnels.map(({ name }) => name),
});

/**
 * Commands that turn what is there into what is wanted, touching nothing that is right already: running instances keep
 * their traffic through an update.
 *
 * New addresses come before old ones go: the kernel drops all routes of an interface with its last address, those of
 * instances included.
 */
export function bridgeBatch(name: string, settings: BridgeSettings, hwaddr: string, observed: ObservedBridge | undefined): string[] {
  const lines: string[] = [];
  // A new bridge always gets its MTU set, even to the default: an explicit MTU no longer follows that of the ports.
  if (observed?.mtu !== settings.mtu) lines.push(`link set dev ${name} mtu ${settings.mtu}`);
  if (observed !== undefined && observed.hwaddr !== hwaddr) lines.push(`link set dev ${name} address ${hwaddr}`);
  if (observed?.up !== true) lines.push(`link set dev ${name} up`);

  const { addresses: wantedAddresses, routes: wantedRoutes } = wantedParts(settings);
  const addresses = observed?.addresses ?? [];
  const routes = observed?.routes ?? [];
  // An interface can have an IPv6 address only once, whatever its prefix. Deleting it does not drop the other routes.
  const isInTheWay = (old: string): boolean =>
    old.includes(':') && !wantedAddresses.includes(old) && wantedAddresses.some((address) => ipOf(address) === ipOf(old));
  const gone = addresses.filter(isInTheWay);
  for (const address of gone) lines.push(`addr del ${address} dev ${name}`);
  // dnsmasq takes the first IPv4 address as the router and as its own, so the others go behind a new gateway.
  const hasNewGateway = settings.ipv4 !== undefined && !addresses.includes(formatCidr(settings.ipv4.gateway));
  const last = hasNewGateway ? settings.otherAddresses.filter((address) => !address.includes(':')) : [];
  for (const address of wantedAddresses)
    if (!addresses.includes(address) && !last.includes(address)) lines.push(`addr add ${address} dev ${name}`);
  for (const route of routes) if (!wantedRoutes.includes(route)) lines.push(`route del ${route} dev ${name} proto static`);
  for (const address of addresses)
    if (last.includes(address) || (!wantedAddresses.includes(address) && !gone.includes(address)))
      lines.push(`addr del ${address} dev ${name}`);
  for (const address of last) lines.push(`addr add ${address} dev ${name}`);
  for (const route of wantedRoutes) if (!routes.includes(route)) lines.push(`route add ${route} dev ${name} proto static`);
  return lines;
}

/**
 * Commands that rebuild all tunnels of a bridge: comparing a VXLAN with its configuration would be expensive. For Open vSwitch, the caller
 * attaches them.
 */
export function tunnelBatch(
  name: string,
  settings: BridgeSettings,
  ports: readonly ObservedPort[],
  defaultDevice: string | undefined,
): string[] {
  const external = new Set(settings.externalInterfaces.map((entry) => entry.name));
  const lines = tunnelRemoval(
    name,
    ports.filter((port) => !external.has(port.name)),
  );
  for (const tunnel of settings.tunnels) {
    const device = tunnel.needsDefaultDevice && defaultDevice !== undefined ? ` dev ${defaultDevice}` : '';
    lines.push(`link add name ${tunnel.name} type ${tunnel.type.join(' ')}${device}`);
    lines.push(`link set dev ${tunnel.name} mtu ${settings.mtu}${settings.isOpenVSwitch ? '' : ` master ${name}`} up`);
  }
  return lines;
}

/** Deletes the tunnels that the daemon made for a bridge. A tunnel with a different name belongs to the host. */
export const tunnelRemoval = (name: string, ports: readonly ObservedPort[]): string[] =>
  ports
    .filter((port) => port.name.startsWith(`${name}-`) && ['vxlan', 'gretap'].includes(port.kind))
    .map((port) => `link del dev ${port.name}`);
