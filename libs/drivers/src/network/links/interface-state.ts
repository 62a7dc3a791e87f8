import { notFound } from '@incus/base/fault.js';
import type { NetworkState, NetworkStateAddress } from '@incus/api/networks/network.js';
import { ipShow } from '../../host/network/ip.js';
import { isInterfaceName } from '@incus/api/values/value-checks.js';
import { readdir, readFile } from '../../host/lanes/files.js';
import { unlessMissing } from './link-files.js';

/** What `ip -s -d -j addr show` says about one interface, as far as it is used. */
export interface IpLink {
  readonly ifname: string;
  readonly flags: readonly string[];
  readonly mtu: number;
  readonly address?: string;
  readonly link?: string;
  readonly master?: string;
  readonly linkinfo?: { readonly info_kind?: string; readonly info_data?: Readonly<Record<string, unknown>> };
  readonly addr_info?: readonly IpLinkAddress[];
  readonly stats64?: { readonly rx: IpCounters; readonly tx: IpCounters };
}

export interface IpLinkAddress {
  readonly family: string;
  readonly local?: string;
  readonly prefixlen: number;
  readonly scope?: string;
}

interface IpCounters {
  readonly bytes: number;
  readonly packets: number;
}

type Sysfs = Readonly<Record<string, string | undefined>>;

async function readSysfs(directory: string, names: readonly string[]): Promise<Sysfs | undefined> {
  const values = await Promise.all(
    names.map(async (name) => {
      try {
        return [name, (await readFile(`${directory}/${name}`, 'utf8')).trim()] as const;
      } catch (error) {
        // The interface may be another kind, or be going away: a missing file means "not this kind".
        if (['ENOENT', 'ENODEV', 'ENOTDIR', 'EINVAL'].includes((error as NodeJS.ErrnoException).code ?? ''))
          return [name, undefined] as const;
        throw error;
      }
    }),
  );
  return values.some(([, value]) => value !== undefined) ? Object.fromEntries(values) : undefined;
}

async function bridgeState(name: string): Promise<NetworkState['bridge']> {
  const directory = `/sys/class/net/${name}`;
  const read = await readSysfs(`${directory}/bridge`, ['bridge_id', 'stp_state', 'forward_delay', 'default_pvid', 'vlan_filtering']);
  if (read === undefined) return null;
  return {
    id: read['bridge_id'] ?? '',
    stp: read['stp_state'] === '1',
    forward_delay: Number(read['forward_delay'] ?? 0),
    vlan_default: Number(read['default_pvid'] ?? 0),
    vlan_filtering: read['vlan_filtering'] === '1',
    upper_devices: (await unlessMissing(readdir(`${directory}/brif`))) ?? [],
  };
}

async function bondState(name: string): Promise<NetworkState['bond']> {
  const names = ['mode', 'xmit_hash_policy', 'updelay', 'downdelay', 'miimon', 'mii_status', 'slaves'];
  const read = await readSysfs(`/sys/class/net/${name}/bonding`, names);
  if (read === undefined) return null;
  const firstWord = (text: string | undefined): string => (text ?? '').split(' ')[0] ?? '';
  return {
    mode: firstWord(read['mode']),
    transmit_policy: firstWord(read['xmit_hash_policy']),
    up_delay: Number(read['updelay'] ?? 0),
    down_delay: Number(read['downdelay'] ?? 0),
    mii_frequency: Number(read['miimon'] ?? 0),
    mii_state: read['mii_status'] ?? '',
    lower_devices: (read['slaves'] ?? '').split(' '),
  };
}

/** As in Incus, the scope is derived from the text of the address, not from the kernel. */
function addressScope(address: string): string {
  if (address.startsWith('127') || address === '::1') return 'local';
  return address.startsWith('169.254') || address.startsWith('fe80:') ? 'link' : 'global';
}

function addressOf({ family, local, prefixlen }: IpLinkAddress): NetworkStateAddress[] {
  if (local === undefined) return [];
  return [{ family, address: local, netmask: String(prefixlen), scope: addressScope(local) }];
}

function linkType(flags: readonly string[]): string {
  if (flags.includes('LOOPBACK')) return 'loopback';
  if (flags.includes('POINTOPOINT')) return 'point-to-point';
  return flags.includes('BROADCAST') ? 'broadcast' : 'unknown';
}

/** The part of an interface's state that `ip` knows. Pure. */
export function stateOfLink(link: IpLink): Omit<NetworkState, 'bond' | 'bridge'> {
  const { rx, tx } = link.stats64 ?? { rx: { bytes: 0, packets: 0 }, tx: { bytes: 0, packets: 0 } };
  const vlanId = link.linkinfo?.info_kind === 'vlan' ? Number(link.linkinfo.info_data?.['id']) : undefined;
  return {
    addresses: (link.addr_info ?? []).flatMap(addressOf),
    counters: { bytes_received: rx.bytes, bytes_sent: tx.bytes, packets_received: rx.packets, packets_sent: tx.packets },
    hwaddr: link.flags.includes('LOOPBACK') ? '' : (link.address ?? ''),
    mtu: link.mtu,
    state: link.flags.includes('UP') ? 'up' : 'down',
    type: linkType(link.flags),
    vlan: vlanId === undefined ? null : { lower_device: link.link ?? '', vid: vlanId },
    ovn: null,
  };
}

const notThere = (name: string): Error => notFound(`Network interface ${JSON.stringify(name)} not found`);

/** `GET …/state` of any interface of the host. @throws Fault `not-found`. */
export async function interfaceState(name: string): Promise<NetworkState> {
  // The name comes from a URL and becomes a path and a word of a command.
  if (isInterfaceName(name) !== undefined || name === '..') throw notThere(name);
  const [shown, bridge, bond] = await Promise.all([
    ipShow([`addr show dev ${name}`]).catch(async (error: unknown) => {
      const names = await readdir('/sys/class/net');
      throw names.includes(name) ? error : notThere(name);
    }),
    bridgeState(name),
    bondState(name),
  ]);
  const link = shown[0]?.[0] as IpLink | undefined;
  if (link === undefined) throw notThere(name);
  const { vlan, ovn, ...common } = stateOfLink(link);
  return { ...common, bond, bridge, vlan, ovn };
}
