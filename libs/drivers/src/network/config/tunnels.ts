import { Fault } from '@incus/base/fault.js';
import { ipShow } from '../../host/network/ip.js';

/** One end of `tunnel.NAME.*`, complete enough to be created. */
export interface Tunnel {
  /** Interface name, `<network>-<NAME>`. */
  readonly name: string;
  /** The arguments of `ip link add` after the name. */
  readonly type: readonly string[];
  /** A multicast VXLAN without `interface` leaves by the default route's interface. */
  readonly needsDefaultDevice: boolean;
  /** Its packets to this host. Multicast has no source, and GRE no port. */
  readonly arrival: { readonly source?: string; readonly destination: string; readonly port?: number };
}

/** What Linux takes for the port 0. */
const VXLAN_PORT_DEFAULT = 8472;

/** NAMEs of `tunnel.NAME.*`, sorted. */
export const tunnelNames = (config: Readonly<Record<string, string>>): string[] =>
  [
    ...new Set(
      Object.entries(config).flatMap(([key, value]) => (key.startsWith('tunnel.') && value !== '' ? [key.split('.')[1] ?? ''] : [])),
    ),
  ].sort();

/** @param get Returns the value of a key, or an empty string. */
export function tunnelOf(get: (key: string) => string, network: string, name: string): Tunnel | undefined {
  const key = (suffix: string): string => get(`tunnel.${name}.${suffix}`);
  const [local, remote] = [key('local'), key('remote')];
  const ends = [...(local === '' ? [] : ['local', local]), ...(remote === '' ? [] : ['remote', remote])];
  const link = `${network}-${name}`;
  const unicast = { source: remote, destination: local };
  // Users set keys one by one, so an incomplete tunnel is ignored.
  if (key('protocol') === 'gre') {
    return local === '' || remote === ''
      ? undefined
      : { name: link, type: ['gretap', ...ends], needsDefaultDevice: false, arrival: unicast };
  }
  if (key('protocol') !== 'vxlan' || (remote !== '' && local === '')) return undefined;
  const numbers = ['id', key('id') || '1', ...ends];
  const group = key('group') || '239.0.0.1';
  const multicast = remote === '' ? ['group', group] : [];
  const device = remote === '' && key('interface') !== '' ? ['dev', key('interface')] : [];
  return {
    name: link,
    type: ['vxlan', ...numbers, ...multicast, 'ttl', key('ttl') || '1', 'dstport', key('port') || '0', ...device],
    needsDefaultDevice: remote === '' && key('interface') === '',
    arrival: { ...(remote === '' ? { destination: group } : unicast), port: Number(key('port')) || VXLAN_PORT_DEFAULT },
  };
}

/**
 * The interface of the default route, for tunnels that name no interface.
 * @returns Undefined if no tunnel needs it.
 * @throws Fault without a default route
 */
export async function defaultDevice(tunnels: readonly Tunnel[]): Promise<string | undefined> {
  if (!tunnels.some((tunnel) => tunnel.needsDefaultDevice)) return undefined;
  const [routes = []] = await ipShow(['route show default']);
  const device = (routes as readonly { dev?: string }[])[0]?.dev;
  if (device === undefined) throw new Fault('internal', 'No default gateway for IPv4');
  return device;
}
