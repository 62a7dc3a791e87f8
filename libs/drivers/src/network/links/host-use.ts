import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { ipShow } from '../../host/network/ip.js';
import { SysTree } from '../../host/resources/sys-tree.js';
import type { IpLink } from './interface-state.js';

/** Call before an interface leaves the host, which ends all traffic of the host on it. @throws Fault `invalid` naming the use */
export async function requireUnusedByHost(name: string, tree = new SysTree()): Promise<void> {
  if (await tree.exists(`/sys/class/net/${name}/bridge`))
    throw invalid(`Interface ${quote(name)} is a bridge, which cannot be passed through. Use nictype=bridged`);
  const use = await useOf(name, tree);
  if (use !== undefined)
    throw invalid(`Interface ${quote(name)} is in use by the host: ${use}. Free it there, or use nictype=macvlan or nictype=bridged`);
}

/** VLANs and other interfaces on top of this one count too. Link-local addresses do not: every interface that is up has one. */
async function useOf(name: string, tree: SysTree): Promise<string | undefined> {
  const files = await tree.list(`/sys/class/net/${name}`);
  if (files.length === 0) return undefined;
  const master = await tree.target(`/sys/class/net/${name}/master`);
  if (master !== undefined) return `${quote(name)} is a port of ${quote(master)}`;
  const link = (await ipShow([`addr show dev ${name}`]))[0]?.[0] as IpLink | undefined;
  const address = link?.addr_info?.find(({ scope }) => scope !== 'link')?.local;
  if (address !== undefined) return `${quote(name)} has the address ${address}`;
  for (const upper of files.filter((file) => file.startsWith('upper_'))) {
    const use = await useOf(upper.slice('upper_'.length), tree);
    if (use !== undefined) return use;
  }
  return undefined;
}
