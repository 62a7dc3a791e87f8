/** Sets the MTU of a NIC inside a running guest. It is found by its MAC address, because the guest may have renamed it. */
import { notFound } from '@incus/base/fault.js';
import { runOk } from '../../host/programs/process.js';
import type { IpLink } from '../../network/links/interface-state.js';

/** @param pid Of the container's init process. @throws Fault */
export async function setContainerMtu(pid: number, hwaddr: string, mtu: number): Promise<void> {
  const ip = ['nsenter', `--net=/proc/${pid}/ns/net`, '--', 'ip'] as const;
  const links = JSON.parse(await runOk([...ip, '-j', 'link', 'show', 'type', 'veth'])) as IpLink[];
  const link = links.find(({ address }) => address === hwaddr);
  if (link === undefined) throw notFound(`It has no interface with MAC address ${hwaddr}`);
  await runOk([...ip, 'link', 'set', 'dev', link.ifname, 'mtu', String(mtu)]);
}

const LOWER_MTU = `for nic in /sys/class/net/*; do
  [ -f "$nic/address" ] && [ "$(cat "$nic/address")" = "$1" ] || continue
  [ "$(cat "$nic/mtu")" -le "$2" ] || echo "$2" >"$nic/mtu" || exit
done`;

/** For the agent of a VM. Its device allows no larger MTU than the one that it started with. */
export const lowerMtuCommand = (hwaddr: string, mtu: number): string[] => ['sh', '-c', LOWER_MTU, 'sh', hwaddr, String(mtu)];
