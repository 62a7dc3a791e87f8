import type { HostNic } from '@incus/api/host/host.js';
import { SysTree } from './sys-tree.js';
import { ipShow } from '../network/ip.js';

interface IpAddresses {
  readonly ifname: string;
  readonly flags: readonly string[];
  readonly mtu: number;
  readonly address?: string;
  readonly master?: string;
  readonly link?: string | null;
  readonly linkinfo?: { readonly info_kind?: string; readonly info_data?: { readonly id?: number; readonly mode?: string } };
  readonly addr_info?: readonly { readonly local?: string; readonly prefixlen?: number; readonly scope?: string }[];
}

/** The host ends of the NICs of instances. There may be thousands. */
const OF_INSTANCES = /^(veth|tap)/;

export async function readHostNics(tree = new SysTree()): Promise<HostNic[]> {
  const links = ((await ipShow(['address show']))[0] ?? []) as IpAddresses[];
  const shown = links.filter(({ ifname, flags }) => !OF_INSTANCES.test(ifname) && !flags.includes('LOOPBACK'));
  return Promise.all(shown.map(async (link) => nicOf(link, (await tree.integer(`/sys/class/net/${link.ifname}/speed`)) ?? 0)));
}

export function nicOf({ ifname, flags, mtu, address, master, link, linkinfo, addr_info = [] }: IpAddresses, speed: number): HostNic {
  const { info_kind: type = 'physical', info_data: data } = linkinfo ?? {};
  return {
    ...{ name: ifname, type, hwaddr: address ?? '', mtu, master: master ?? '' },
    state: !flags.includes('UP') ? 'down' : flags.includes('LOWER_UP') && !flags.includes('NO-CARRIER') ? 'up' : 'no-carrier',
    // A bridge reports the made-up speed of its guests' ports.
    speed: speed > 0 && type !== 'bridge' ? speed : null,
    addresses: addr_info.flatMap(({ local, prefixlen, scope }) => (local === undefined || scope === 'link' ? [] : `${local}/${prefixlen}`)),
    parent: type === 'veth' ? '' : (link ?? ''),
    vlan: type === 'vlan' ? (data?.id ?? null) : null,
    bond_mode: type === 'bond' ? (data?.mode ?? '') : '',
  };
}
