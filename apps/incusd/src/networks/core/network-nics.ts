import { Injectable } from '@nestjs/common';
import { isTrue, listItems } from '@incus/api/values/go-text.js';
import { type InstanceRecord, listInstanceIds } from '@incus/db/repositories/instances/instances.repository.js';
import { listNicsOfNaming, nicAddressesKey, type NicRecord } from '@incus/db/repositories/networks/nic-addresses.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { KnownNic, NicReservation } from '@incus/drivers/network/driver.js';
import { dnsName, instanceKey } from '../../core/access/qualified-names.js';
import { StoreOf } from '../../core/store.port.js';
import { networkFinder, nicsOn } from './network-devices.js';
import { withoutPrefix } from '@incus/api/devices/nic-checks.js';
import { instancesWithEgress } from '@incus/db/repositories/networks/egress.repository.js';
import { filtersAddresses } from '@incus/api/projects/project-reach.js';
import { listProjects } from '@incus/db/repositories/projects/projects.repository.js';
import { inTurns } from '../../core/sliced-read.js';

/** Describes a NIC device to the driver of its network. */
export const reservationOf = (
  instance: Pick<InstanceRecord, 'project' | 'name' | 'expandedConfig'>,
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

/** The egress gateway knows a NIC by its IPv4 address, so that is reserved and filtered. */
export const withFixedAddress = (nic: Readonly<Record<string, string>>): Readonly<Record<string, string>> => ({
  ...nic,
  'security.ipv4_filtering': 'true',
});

const address = (text: string | undefined): string | undefined =>
  text === undefined || text === '' || text === 'none' ? undefined : withoutPrefix(text);

type NetworkNic = NicReservation & KnownNic & { readonly project: string; readonly instanceId: number };

/** Reads from the database which NICs are on a network, for its leases, reservations and DNS records. */
@Injectable()
export class NetworkNics {
  constructor(@StoreOf private readonly store: Store) {}

  /** @param project That of the network. Each NIC has the project of its instance. @param view Default: this member's replica now. */
  on(project: string, network: string, view?: View): readonly NetworkNic[] {
    if (view === undefined) return this.store.readNow((now) => this.on(project, network, now));
    return described(nicsOn(view, { project, name: network }), limitsOf(view));
  }

  /** As {@link on} for the instances of one project, in slices. */
  async *ofProject(network: { readonly project: string; readonly name: string }, project: string): AsyncGenerator<NetworkNic[]> {
    const { ids, limits, networkOf } = this.store.readNow((view) => ({
      ids: listInstanceIds(view, project),
      limits: limitsOf(view),
      networkOf: networkFinder(view, [network]),
    }));
    for await (const slice of inTurns(ids)) {
      const nics = this.store.readNow((view) => listNicsOfNaming(view, network.name, slice));
      const own = nics.filter((nic) => nic.project === project && networkOf(project, nic.options) !== undefined);
      yield described(own, limits);
    }
  }
}

interface Limits {
  /** The instances that have an egress list. */
  readonly limited: ReadonlySet<number>;
  readonly guardedProjects: ReadonlySet<string>;
}

const limitsOf = (view: View): Limits => ({
  limited: new Set(instancesWithEgress(view)),
  guardedProjects: new Set(listProjects(view).flatMap(({ name, config }) => (filtersAddresses(config) ? name : []))),
});

function described(records: readonly NicRecord[], { limited, guardedProjects }: Limits): NetworkNic[] {
  const nics = records.map(({ instanceId, device, options, uuid, hwaddr, addresses, ...instance }) => {
    const expandedConfig = { 'volatile.uuid': uuid, [`volatile.${device}.hwaddr`]: hwaddr, [nicAddressesKey(device)]: addresses };
    const nic = reservationOf({ ...instance, expandedConfig }, device, limited.has(instanceId) ? withFixedAddress(options) : options);
    return {
      ...nic,
      ...(guardedProjects.has(instance.project) && { isGuarded: true }),
      ...{ instanceId, hostname: instance.name, project: instance.project, location: instance.location },
    };
  });
  // A NIC without a MAC address gets one before it is used. It must not make the whole network fail.
  return nics.filter(({ hwaddr }) => hwaddr !== '');
}
