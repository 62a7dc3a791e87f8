import { splitHostPort } from '@incus/base/host-port.js';
import { parseIp } from '../values/address.js';
import type { ConfigMap, DevicesMap } from '../values/config-map.js';
import { isTrue, quote } from '../values/go-text.js';
import type { InstanceTypeName } from '../instances/instance.js';
import { type Check, isIp, oneLine } from '../values/value-checks.js';
import { LIST_LIMITS, requireAtMost } from '../values/list-limits.js';
import { expandPorts, isSamePorts, portCount, type PortRange } from '../values/port-range.js';

/** One side of a proxy: `tcp:127.0.0.1:80`, `udp:[::1]:53-55,60`, `unix:/run/x.sock`, `unix:@abstract`. */
export interface ProxyAddress {
  readonly protocol: 'tcp' | 'udp' | 'unix';
  /** An IP address, empty for all of them, or the path of a socket. */
  readonly host: string;
  /** None for unix sockets. */
  readonly ports: readonly number[];
}

/** Like a proxy address, but with unexpanded port ranges, for callers that need no single ports. */
export type ProxySide = Omit<ProxyAddress, 'ports'> & { readonly ports: readonly PortRange[] };

/** What is wrong with the address of one side. */
export const proxyAddressError: Check = (value) => {
  const parsed = parseProxySide(value);
  return typeof parsed === 'string' ? parsed : undefined;
};

/** Lists every port: only for devices that passed `requireFewProxyPorts`. @returns What is wrong, where it cannot be read. */
export function parseProxyAddress(value: string): ProxyAddress | string {
  const side = parseProxySide(value);
  return typeof side === 'string' ? side : { ...side, ports: expandPorts(side.ports) };
}

/** @returns What is wrong, where it cannot be read. */
export function parseProxySide(value: string): ProxySide | string {
  const colon = value.indexOf(':');
  const protocol = colon < 0 ? value : value.slice(0, colon);
  const rest = colon < 0 ? '' : value.slice(colon + 1);
  if (protocol !== 'tcp' && protocol !== 'udp' && protocol !== 'unix') return `Unknown protocol type ${quote(protocol)}`;
  if (rest === '') return 'Missing address';
  if (protocol === 'unix') return oneLine(rest) ?? { protocol, host: rest, ports: [] };
  const { host, port } = splitHostPort(rest);
  if (port === undefined) return `address ${rest}: missing port in address`;
  if (host !== '' && parseIp(host) === undefined) return isIp(host) ?? `Not an IP address ${quote(host)}`;
  const ports: PortRange[] = [];
  for (const range of port.split(',')) {
    const error = addPorts(range, ports);
    if (error !== undefined) return error;
  }
  return { protocol, host, ports };
}

function addPorts(range: string, ports: PortRange[]): string | undefined {
  const [first = '', last = first, ...rest] = range.split('-');
  const isPort = (port: string): boolean => /^\d{1,5}$/.test(port) && Number(port) <= 65535;
  if (rest.length > 0 || !isPort(first) || !isPort(last)) return `Invalid port number ${quote(range)}`;
  if (Number(last) < Number(first)) return `Invalid port range ${quote(range)}`;
  ports.push({ first: Number(first), last: Number(last) });
  return undefined;
}

/** Checks the rules that compare several options of a proxy. Each address is known to be valid. */
export function proxyError(device: Readonly<ConfigMap>, instanceType: InstanceTypeName = ''): string | undefined {
  const [listen, connect] = [parseProxySide(device.listen ?? ''), parseProxySide(device.connect ?? '')];
  if (typeof listen === 'string' || typeof connect === 'string') return undefined;
  const isUnix = listen.protocol === 'unix';
  if (portCount(connect.ports) > (isUnix ? 1 : portCount(listen.ports))) {
    return 'Mismatch between listen port(s) and connect port(s) count';
  }
  const isNat = isTrue(device.nat);
  if (instanceType === 'virtual-machine' && !isNat) return 'Only NAT mode is supported for proxies on VM instances';
  if (isTrue(device.proxy_protocol) && (connect.protocol !== 'tcp' || isNat)) {
    return 'The PROXY header can only be sent to tcp servers in non-nat mode';
  }
  if ((!isUnix || listen.host.startsWith('@')) && (device.uid || device.gid || device.mode)) {
    return 'Only proxy devices for non-abstract unix sockets can carry uid, gid, or mode properties';
  }
  if (isTrue(device['connect.nic']) && (isNat || connect.protocol === 'unix' || !['', 'host'].includes(device.bind ?? ''))) {
    return 'connect.nic needs a host-bound proxy to a tcp or udp port, without NAT';
  }
  if (
    device['connect.source'] &&
    (!isTrue(device['connect.nic']) || listen.protocol !== connect.protocol || isTrue(device.proxy_protocol))
  ) {
    return 'connect.source needs connect.nic=true and the same protocol on both sides, without proxy_protocol';
  }
  if (isNat) return natError(device.bind ?? '', listen, connect);
  // Incus 6.0 accepts these, and fails when the instance starts.
  if (listen.protocol === 'udp' && connect.protocol !== 'udp') return 'Proxying from udp to non-udp protocol is not supported';
  const isPaired = portCount(connect.ports) <= 1 || portCount(connect.ports) === portCount(listen.ports);
  return isPaired ? undefined : 'Mismatch between listen port(s) and connect port(s) count';
}

function natError(bind: string, listen: ProxySide, connect: ProxySide): string | undefined {
  if (bind !== '' && bind !== 'host') return 'Only host-bound proxies can use NAT';
  if (listen.protocol === 'unix' || listen.protocol !== connect.protocol) {
    return `Proxying ${listen.protocol} <-> ${connect.protocol} is not supported when using NAT`;
  }
  const [listenIp, connectIp] = [parseIp(listen.host), parseIp(connect.host)];
  if (listenIp === undefined) return `Invalid listen address ${quote(listen.host)}: NAT needs an IP address`;
  if (listenIp.family !== connectIp?.family) return 'Cannot mix IP versions between listen and connect in nat mode';
  const isPaired = portCount(connect.ports) === 1 || portCount(connect.ports) === portCount(listen.ports);
  return isPaired ? undefined : 'Mismatch between listen port(s) and connect port(s) count';
}

/** How many ports the proxies listen at, and how many of these need a NAT rule each because they change their number. */
function portsOf(devices: Readonly<DevicesMap>): { readonly all: number; readonly single: number } {
  const counts = { all: 0, single: 0 };
  for (const device of Object.values(devices).filter(({ type }) => type === 'proxy')) {
    const [listen, connect] = [parseProxySide(device.listen ?? ''), parseProxySide(device.connect ?? '')];
    if (typeof listen === 'string' || typeof connect === 'string') continue;
    counts.all += portCount(listen.ports);
    const usesNat = isTrue(device.nat) || Boolean(device['connect.source']);
    if (usesNat && portCount(connect.ports) > 1 && !isSamePorts(listen.ports, connect.ports)) counts.single += portCount(listen.ports);
  }
  return counts;
}

/** @param stored The devices before the change. @throws Fault `invalid` */
export function requireFewProxyPorts(devices: Readonly<DevicesMap>, stored: Readonly<DevicesMap>): void {
  const { all, single } = portsOf(devices);
  requireAtMost('listen ports of proxy devices', all, LIST_LIMITS.proxyPorts, () => portsOf(stored).all);
  requireAtMost('NAT proxy ports that are mapped one by one', single, LIST_LIMITS.singlePorts, () => portsOf(stored).single);
}

/** Whether a proxy only relays a free port of the host into its instance. NAT could take the port of a service of the host. */
export function isPublishedPort(device: Readonly<ConfigMap>): boolean {
  return hostSideOf(device) !== undefined && !isTrue(device.nat) && /^(tcp|udp):/.test(device.connect ?? '');
}

/** The TCP or UDP ports that a device takes on the host, if any. */
export function hostSideOf({ type, bind = '', listen = '' }: Readonly<Record<string, string>>) {
  const side = type === 'proxy' && ['', 'host'].includes(bind) ? parseProxySide(listen) : '';
  return typeof side === 'string' || side.protocol === 'unix' ? undefined : { ...side, protocol: side.protocol };
}
