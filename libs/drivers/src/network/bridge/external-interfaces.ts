import { Fault, faultFrom } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { ipBatch, ipShow } from '../../host/network/ip.js';
import { readRecord, writeRecord } from '../../host/files/record-file.js';
import { hostInterfaceType } from '../links/host-interfaces.js';
import type { ExternalInterface } from '../config/bridge-settings.js';
import type { HostBridge } from './host-bridge.js';
import type { IpLink } from '../links/interface-state.js';
import { createVlan, isOwnVlan } from '../links/vlan-links.js';
import { rm } from '../../host/lanes/files.js';

/** An interface that the daemon attached to the bridge. It is recorded in a file, so that a later run can detach it. */
interface Attached {
  readonly name: string;
  /** The daemon created it as a VLAN, and therefore deletes it. */
  readonly created: boolean;
  /** See {@link isOwnVlan}. */
  readonly isMarked?: boolean;
}

async function readAttached(path: string): Promise<Attached[]> {
  return (await readRecord<Attached[]>(path)) ?? [];
}

async function writeAttached(path: string, attached: readonly Attached[]): Promise<void> {
  if (attached.length === 0) return rm(path, { force: true });
  await writeRecord(path, attached);
}

/** Undefined: there is no such interface. */
export async function inspect(name: string): Promise<IpLink | undefined> {
  if ((await hostInterfaceType(name)) === undefined) return undefined;
  return (await ipShow([`addr show dev ${name}`]))[0]?.[0] as IpLink | undefined;
}

/** @throws Fault if the host already uses the interface */
export function assertUsable(bridge: string, wanted: ExternalInterface, link: IpLink): void {
  if (wanted.vlan !== undefined) {
    const { vlan } = wanted;
    const same = link.linkinfo?.info_kind === 'vlan' && link.link === vlan.parent && link.linkinfo.info_data?.['id'] === vlan.id;
    const free = link.master === undefined || link.master === bridge;
    if (!same || !free) throw new Fault('internal', `External interface ${JSON.stringify(wanted.name)} already in use`);
  }
  // An interface with an address carries the host's own traffic, which would end the moment it became a port.
  if ((link.addr_info ?? []).some((address) => address.scope === 'global')) {
    throw new Fault('internal', 'Only unconfigured network interfaces can be bridged');
  }
}

async function deleteIfCreated({ name, created, isMarked }: Attached): Promise<void> {
  if (created && (await inspect(name)) !== undefined && (await isOwnVlan(name, isMarked))) await ipBatch([`link del dev ${name}`]);
}

/** As {@link inspect}, with the bridge of Open vSwitch as its master if it is a port there. */
async function inspectPort(bridge: HostBridge, name: string): Promise<IpLink | undefined> {
  const link = await inspect(name);
  const master = link && (await bridge.holderOf(link));
  return link === undefined || master === undefined ? link : { ...link, master };
}

/**
 * Attaches the wanted interfaces of the host to the bridge, and detaches the others.
 * @param statePath The file that records what was attached.
 * @param warn Called for missing interfaces, which may be plugged in later.
 */
export async function convergeExternal(
  host: HostBridge,
  wanted: readonly ExternalInterface[],
  statePath: string,
  warn: (message: string) => void,
): Promise<void> {
  const [bridge, before] = [host.name, await readAttached(statePath)];
  if (wanted.length === 0 && before.length === 0) return;
  const kept = before.filter((entry) =>
    wanted.some(({ name, vlan }) => name === entry.name && (entry.created ? vlan !== undefined : true)),
  );
  for (const entry of before.filter((one) => !kept.includes(one))) {
    await host.detach(entry.name);
    await deleteIfCreated(entry);
  }
  const attached = [...kept];
  await writeAttached(statePath, attached);
  for (const entry of wanted) {
    const { name, vlan } = entry;
    const link = await inspectPort(host, name);
    if (link === undefined && vlan === undefined) {
      warn(`Skipping attaching missing external interface ${name} to ${bridge}`);
      continue;
    }
    const known = attached.some((other) => other.name === name);
    if (link !== undefined) assertUsable(bridge, entry, link);
    if (!known && link?.master !== undefined && link.master !== bridge)
      throw new Fault('internal', `External interface ${quote(name)} is already a port of ${quote(link.master)}. Detach it there first`);
    // It is recorded before it is created. After a crash in between, removing a missing interface is harmless.
    if (!known) {
      attached.push({ name, created: link === undefined, isMarked: true });
      await writeAttached(statePath, attached);
    }
    if (link === undefined && vlan !== undefined)
      await createVlan({ name, ...vlan }).catch((error: unknown) => {
        throw faultFrom(`Failed to create external interface ${JSON.stringify(name)}`, error);
      });
    if (link?.master !== bridge || !link.flags.includes('UP')) await host.attach(name);
  }
}

/** Deletes the interfaces that the daemon created for the bridge. Deleting the bridge frees the others. */
export async function removeExternal(statePath: string): Promise<void> {
  for (const entry of await readAttached(statePath)) await deleteIfCreated(entry);
  await rm(statePath, { force: true });
}
