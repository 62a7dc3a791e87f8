import { Fault, faultFrom } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { ipBatch } from '../../host/ip.js';
import type { OpenVSwitch } from '../../ovsdb/open-vswitch.js';
import type { ExternalInterface } from '../config/bridge-settings.js';
import { assertUsable, inspect } from '../bridge/external-interfaces.js';
import { createVlan } from '../links/vlan-links.js';

export interface ExternalLinks {
  /** The integration bridge. */
  readonly bridge: string;
  /** Logical ports of this member's external interfaces of the network begin so; the interface's name follows. */
  readonly prefix: string;
  readonly wanted: readonly ExternalInterface[];
}

/**
 * Makes interfaces of this host ports of an OVN network, and gives back those that no longer are. Open vSwitch remembers which.
 * @returns names of interfaces that are not there: they may be plugged in later. @throws Fault
 */
export async function connectExternal(openVSwitch: OpenVSwitch, { bridge, prefix, wanted }: ExternalLinks): Promise<string[]> {
  const present = await openVSwitch.attached(prefix);
  for (const { name, made } of present) {
    // A tunnel with other ends is another one.
    if (wanted.some((one) => one.name === name && (one.tunnel === undefined || one.tunnel === made))) continue;
    await openVSwitch.detach(name);
    if (made !== undefined && (await inspect(name)) !== undefined) await ipBatch([`link del dev ${name}`]);
  }
  const missing: string[] = [];
  for (const entry of wanted) {
    const { name, vlan, tunnel } = entry;
    const known = present.find((one) => one.name === name && (tunnel === undefined || one.made === tunnel));
    let link = await inspect(name);
    if (link !== undefined && known === undefined) {
      assertUsable(bridge, entry, link);
      if (link.master !== undefined) throw new Fault('internal', `External interface ${quote(name)} already in use`);
    }
    // A crash left this tunnel behind: it has no address and is no port of a bridge.
    if (tunnel !== undefined && known === undefined && link?.linkinfo?.info_kind === tunnel.split(' ')[0]) {
      await ipBatch([`link del dev ${name}`]);
      link = undefined;
    }
    if (link === undefined && vlan === undefined && tunnel === undefined) {
      missing.push(name);
      continue;
    }
    if (link === undefined && vlan !== undefined)
      await createVlan({ name, ...vlan }).catch((error: unknown) => {
        throw faultFrom(`Failed to create external interface ${quote(name)}`, error);
      });
    if (link === undefined && tunnel !== undefined) await ipBatch([`link add name ${name} type ${tunnel}`]);
    const made = link === undefined ? (tunnel ?? 'true') : known?.made;
    await ipBatch([`link set dev ${name} up`]);
    await openVSwitch.attach({ bridge, name, logicalPort: `${prefix}${name}`, made });
  }
  return missing;
}
