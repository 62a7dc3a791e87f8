import { ipBatch } from '../../host/network/ip.js';
import { readdir } from '../../host/lanes/files.js';
import { exists, linkAttribute } from './link-files.js';

/** Interface types of unmanaged networks in `GET /1.0/networks`. */
export type HostInterfaceType = 'loopback' | 'bridge' | 'vlan' | 'physical' | 'bond' | 'unknown';

export interface HostInterface {
  readonly name: string;
  readonly type: HostInterfaceType;
}

const IFF_UP = 0x1;
const IFF_LOOPBACK = 0x8;
const SYSFS = '/sys/class/net';

/** Undefined when there is no such interface. */
export async function hostInterfaceType(name: string): Promise<HostInterfaceType | undefined> {
  if (!/^[-_a-zA-Z0-9.@:]{1,15}$/.test(name) || name === '.' || name === '..') return undefined;
  const directory = `${SYSFS}/${name}`;
  const flags = await linkAttribute(name, 'flags');
  if (flags === undefined) return undefined;
  if ((Number(flags) & IFF_LOOPBACK) !== 0) return 'loopback';
  if (await exists(`${directory}/bridge`)) return 'bridge';
  if (await exists(`/proc/net/vlan/${name}`)) return 'vlan';
  if (await exists(`${directory}/device`)) return 'physical';
  return (await exists(`${directory}/bonding`)) ? 'bond' : 'unknown';
}

/** For the parent of macvlan and ipvlan interfaces, which have no traffic while it is down. It stays up afterwards. */
export async function bringUp(name: string): Promise<void> {
  if ((Number(await linkAttribute(name, 'flags')) & IFF_UP) === 0) await ipBatch([`link set dev ${name} up`]);
}

/** All interfaces of the host in the kernel's order, without the host ends of veth pairs: there may be thousands. */
export async function hostInterfaces(): Promise<HostInterface[]> {
  const names = (await readdir(SYSFS)).filter((name) => !name.startsWith('veth'));
  const found = await Promise.all(
    names.map(async (name) => {
      const index = (await linkAttribute(name, 'ifindex')) ?? '0';
      return { name, index: Number(index), type: await hostInterfaceType(name) };
    }),
  );
  found.sort((a, b) => a.index - b.index);
  return found.flatMap(({ name, type }) => (type === undefined ? [] : [{ name, type }]));
}

/** The name of the interface for a VLAN on a parent. */
export function vlanInterfaceName(parent: string, vlan: string): string {
  const name = `${parent}.${vlan}`;
  return name.length > 15 ? `incus-vlan-${vlan}` : name;
}
