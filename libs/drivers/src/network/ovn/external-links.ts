import { Fault, faultFrom } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { ipBatch } from '../../host/network/ip.js';
import type { OpenVSwitch } from '../../ovsdb/open-vswitch.js';
import type { ExternalInterface } from '../config/bridge-settings.js';
import { assertUsable, inspect } from '../bridge/external-interfaces.js';
import { createVlan } from '../links/vlan-links.js';

export interface ExternalLinks {
  /** The integration bridge. */
  readonly bridge: string;
  /** The prefix of the logical ports for this member's external interfaces. The interface's name follows it. */
  readonly prefix: string;
  readonly wanted: readonly ExternalInterface[];
}

/**
 * Attaches the wanted interfaces of this host to an OVN network, and detaches the others. Open vSwitch records which are attached.
 * @returns The names of missing interfaces, which may be plugged in later.
 * @throws Fault
 */
export async function connectExternal(openVSwitch: OpenVSwitch, { bridge, prefix, wanted }: ExternalLinks): Promise<string[]> {
  const present = await openVSwitch.attached(prefix);
  for (const { name, made } of present) {
    // A tunnel whose endpoints have changed is created again.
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
