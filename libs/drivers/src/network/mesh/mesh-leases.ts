import type { NetworkLease } from '@incus/api/networks/network.js';
import { listLeases } from '../bridge/leases.js';
import type { MeshAccess } from '../config/mesh-spec.js';
import type { KnownNic, NetworkSpec, NicReservation, ReservedAddresses } from '../driver.js';

/** The addresses that the database has allocated, whether or not the instances run. */
export function meshLeases(
  access: MeshAccess,
  { id, name, config }: NetworkSpec,
  known: readonly KnownNic[],
  location: string,
): NetworkLease[] {
  const hwaddrs = known.map(({ hwaddr }) => hwaddr.toLowerCase());
  const ports = new Map(access.ports(id, hwaddrs).map((port) => [port.hwaddr, port]));
  const ofNics = known.flatMap((nic) => {
    const port = ports.get(nic.hwaddr.toLowerCase());
    // A copy may have the MAC address of the instance that has the port.
    if (port === undefined || (nic.hostname !== '' && nic.hostname !== port.name)) return [];
    return (['ipv4', 'ipv6'] as const).flatMap((field): NetworkLease[] => {
      const [address, type] = [port[field], nic[field] === undefined ? 'dynamic' : 'static'];
      return address === null ? [] : [{ hostname: nic.hostname, hwaddr: port.hwaddr, address, type, location: nic.location ?? location }];
    });
  });
  return [...listLeases({ network: name, config, known: [], location, leaseFile: '' }), ...ofNics];
}

/** A NIC that is not committed yet has only the addresses of its configuration. */
export function reservedAddresses(access: MeshAccess, network: number, nic: NicReservation): ReservedAddresses {
  const [port] = access.ports(network, [nic.hwaddr.toLowerCase()]);
  return { ipv4: nic.ipv4 ?? port?.ipv4 ?? undefined, ipv6: nic.ipv6 ?? port?.ipv6 ?? undefined };
}
