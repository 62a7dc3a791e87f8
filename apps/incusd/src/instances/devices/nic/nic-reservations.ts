import { isDeepStrictEqual } from 'node:util';
import { faultFrom } from '@incus/base/fault.js';
import { isTrue, listItems, quote } from '@incus/api/values/go-text.js';
import type { NicReservation } from '@incus/drivers/network/driver.js';
import type { Undo } from '@incus/base/undo.js';
import type { InstanceRecord } from '@incus/db/repositories/instances.repository.js';
import { instancesWithAddresses, nicAddressesKey } from '@incus/db/repositories/nic-addresses.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { NicAttachments } from '../../../networks/nic-attachments.port.js';
import { devicesOfType, dnsName, instanceKey } from '../../core/instance-spec.js';

/** What of an instance its interfaces depend on. */
export type NicOwner = Pick<InstanceRecord, 'project' | 'name' | 'expandedConfig' | 'expandedDevices'>;

export interface Reservation {
  readonly network: string;
  readonly nic: NicReservation;
}

/** What the managed networks must know about an instance's interfaces. */
export async function reservationsOf(networks: NicAttachments, instance: NicOwner): Promise<Reservation[]> {
  const reservations: Reservation[] = [];
  for (const [device, nic] of devicesOfType(instance.expandedDevices, 'nic')) {
    if (!['', 'bridged'].includes(nic['nictype'] ?? '') && (nic['network'] ?? '') === '') continue;
    const network = await networks.managedNetwork(instance.project, nic);
    if (network !== undefined) reservations.push({ network, nic: reservation(instance, device, nic) });
  }
  return reservations;
}

export const reservation = (
  instance: Omit<NicOwner, 'expandedDevices'>,
  device: string,
  nic: Readonly<Record<string, string>>,
): NicReservation => ({
  instanceKey: instanceKey(instance.project, instance.name),
  dnsName: dnsName(instance.project, instance.name),
  device,
  hwaddr: nic['hwaddr'] ?? instance.expandedConfig[`volatile.${device}.hwaddr`] ?? '',
  ipv4: address(nic['ipv4.address']),
  ipv6: address(nic['ipv6.address']),
  portKey: instance.expandedConfig['volatile.uuid'] ?? '',
  storedAddresses: listItems(instance.expandedConfig[nicAddressesKey(device)]),
  config: nic,
  pin: ([4, 6] as const).filter((family) => isTrue(nic[`security.ipv${family}_filtering`]) && (nic[`ipv${family}.address`] ?? '') === ''),
});

const address = (text: string | undefined): string | undefined => (text === undefined || text === '' || text === 'none' ? undefined : text);

/**
 * Tells every managed network about the instance's interfaces, so that they have their names and addresses from then on.
 * OVN only checks them: call {@link followPorts} after the commit.
 *
 * @param before What the networks know already: the undo brings that back. Leases are never ended by it, for somebody may use them.
 */
export async function reserveAll(
  networks: NicAttachments,
  instance: NicOwner,
  undo: Undo,
  before: readonly Reservation[] = [],
): Promise<void> {
  for (const { network, nic } of await reservationsOf(networks, instance)) {
    const former = before.find((known) => isSameNic(known, { network, nic }))?.nic;
    if (!isDeepStrictEqual(former, nic)) await networks.admitPort(instance.project, network, nic);
    undo.add(`restore the address reservations of ${nic.device}`, async () => {
      if (former === undefined) await networks.release(instance.project, network, { ...nic, keepsLeases: true });
      else await networks.reserve(instance.project, network, former);
    });
    await networks.reserve(instance.project, network, former === undefined ? { ...nic, yields: true } : nic);
  }
}

/** As {@link reserveAll}, for interfaces that the database has: there is nothing to undo. */
export async function confirmAll(networks: NicAttachments, instance: NicOwner): Promise<void> {
  for (const { network, nic } of await reservationsOf(networks, instance)) await networks.reserve(instance.project, network, nic);
}

/**
 * Makes the ports in OVN follow a commit.
 * @param before Undefined: all ports are written, as for a new instance. @param after Undefined: the instance was deleted.
 */
export async function followPorts(networks: NicAttachments, before: NicOwner | undefined, after: NicOwner | undefined): Promise<void> {
  const nicsOf = async (instance: NicOwner | undefined) =>
    instance === undefined ? [] : (await reservationsOf(networks, instance)).map((one) => ({ ...one, project: instance.project }));
  const [had, has] = [await nicsOf(before), await nicsOf(after)];
  const missingIn = (others: typeof had) => (one: Reservation) => !others.some((other) => isDeepStrictEqual(one, other));
  for (const { project, network, nic } of had.filter(missingIn(has))) await networks.removePort(project, network, nic);
  for (const { project, network, nic } of has.filter(missingIn(had)))
    await networks.writePort(project, network, nic).catch((error: unknown) => {
      throw faultFrom(`Failed to write the port of NIC ${quote(nic.device)} to OVN (the instance keeps the NIC)`, error);
    });
}

/** Whether both are about one interface, whatever its addresses are. */
const isSameNic = (a: Reservation, b: Reservation): boolean =>
  a.network === b.network && a.nic.device === b.nic.device && a.nic.instanceKey === b.nic.instanceKey;

/**
 * Ends what the networks keep for interfaces that an instance no longer has.
 *
 * `gone` is what the networks know of the instance, `kept` what of it stays.
 */
export async function releaseAll(
  networks: NicAttachments,
  store: Store,
  instance: Pick<InstanceRecord, 'id' | 'nodeId' | 'project'>,
  { gone, kept = [] }: { readonly gone: readonly Reservation[]; readonly kept?: readonly Reservation[] },
): Promise<void> {
  for (const reservation of gone) {
    const { network, nic } = reservation;
    if (kept.some((other) => isSameNic(other, reservation))) continue;
    // A lease goes by the hardware address: with a copy of the instance, it may be the copy's.
    const isShared = (): boolean =>
      store.readNow((view) => instancesWithAddresses(view, instance.nodeId, [nic.hwaddr])).some(({ id }) => id !== instance.id);
    const keepsLeases = kept.some((other) => other.nic.hwaddr === nic.hwaddr) || (nic.hwaddr !== '' && isShared());
    await networks.release(instance.project, network, { ...nic, keepsLeases });
  }
}
