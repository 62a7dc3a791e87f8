import { Fault, messageOf } from '@incus/base/fault.js';
import { ignoreRouters } from '../../host/network/forwarding.js';
import { readSysctl, setSysctl } from '../../host/network/sysctl.js';
import type { BridgeSettings } from '../config/bridge-settings.js';
import { exists } from '../links/link-files.js';
import { writeFile } from '../../host/lanes/files.js';

export async function setInterfaceSysctls(name: string, settings: BridgeSettings, warn: (message: string) => void): Promise<void> {
  // Without it the kernel drops a new address of the same subnet together with the old one.
  await setSysctl(`net/ipv4/conf/${name}/promote_secondaries`, '1');
  // Instances must learn of a new MAC address at once, as after a join. Otherwise they lose the gateway for half a minute.
  await setSysctl(`net/ipv4/conf/${name}/arp_notify`, '1');
  const snooping = `/sys/class/net/${name}/bridge/multicast_snooping`;
  // Kernels without the file never snoop.
  if (await exists(snooping)) await writeFile(snooping, settings.snoopsMulticast ? '1' : '0');
  const v6 = `net/ipv6/conf/${name}`;
  if ((await readSysctl(`${v6}/disable_ipv6`)) === undefined) {
    if (settings.ipv6 === undefined) return;
    throw new Fault('internal', 'Network has ipv6.address but kernel IPv6 support is missing');
  }
  await ignoreRouters(name);
  if (settings.ipv6 === undefined) {
    // Otherwise guests could reach the host at a predictable link-local address, or give it one by a router advertisement.
    await setSysctl(`${v6}/disable_ipv6`, '1');
  } else {
    await setSysctl(`${v6}/disable_ipv6`, '0');
    await setSysctl(`${v6}/autoconf`, '0');
    await setSysctl(`${v6}/accept_dad`, '0');
    await setSysctl(`${v6}/ndisc_notify`, '1');
  }
  const filtering = `/sys/class/net/${name}/bridge/vlan_filtering`;
  // Kernels without VLAN filtering lack the file. Only NICs with VLANs need it, and they report that themselves.
  if (await exists(filtering)) {
    await writeFile(filtering, settings.filtersVlans ? '1' : '0').catch((error: unknown) => {
      warn(`Failed ${settings.filtersVlans ? 'enabling' : 'disabling'} VLAN filtering on ${name}: ${messageOf(error)}`);
    });
  }
}
