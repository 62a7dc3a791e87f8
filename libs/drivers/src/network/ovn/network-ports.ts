import { quote } from '@incus/api/values/go-text.js';
import { Fault } from '@incus/base/fault.js';
import { referredRows } from '../../ovsdb/ovsdb-values.js';
import { canonicalConfig } from '../addresses/canonical-values.js';
import type { NetworkSpec, NicReservation } from '../driver.js';
import { portName } from './ovn-names.js';
import type { AddressedPort, OvnPort } from './ovn-network.js';
import { addressesOf } from './ovn-port-rows.js';
import { ownerOf, type OwnRows } from './own-rows.js';
import { assignAddresses, type PortAddresses } from './port-addresses.js';

/** All ports on the internal switch, also foreign ones. `isMarked`: it was not written by an earlier version. */
export const presentPorts = (own: OwnRows): (AddressedPort & { readonly isMarked: boolean })[] =>
  referredRows(own.row('Logical_Switch', own.anchor)?.['ports']).map((uuid) => {
    const row = own.row('Logical_Switch_Port', uuid) ?? {};
    const { ipv4, ipv6 } = addressesOf(row);
    return { name: String(row['name']), ipv4, ipv6, isMarked: ownerOf(row) !== undefined };
  });

const listOf = ({ ipv4, ipv6 }: PortAddresses): string[] => [ipv4, ipv6].filter((address) => address !== undefined);

/** The NICs of a network with the addresses that they are to have. */
export class NetworkPorts<Nic extends NicReservation = NicReservation> {
  readonly present: ReturnType<typeof presentPorts>;
  private readonly addresses: ReadonlyMap<Nic, PortAddresses>;

  /** @param nics Those of older instances first. */
  constructor(
    private readonly own: OwnRows,
    config: NetworkSpec['config'],
    private readonly nics: readonly Nic[],
  ) {
    this.present = presentPorts(own);
    const byName = new Map(this.present.map((port) => [port.name, port]));
    const wanted = nics.map((nic) => {
      const port = byName.get(this.nameOf(nic));
      const stored = nic.storedAddresses?.find((address) => !address.includes(':'));
      const isBare = nic.config?.['ipv4.address'] === 'none' && nic.config['ipv6.address'] === 'none';
      // Earlier versions keep addresses in OVN only. What is stored beside such a port is from before a takeover.
      const isAdopted = port?.isMarked === false && port.ipv4 !== undefined;
      return { hwaddr: nic.hwaddr, ipv4: nic.ipv4, ipv6: nic.ipv6, isBare, current: port?.ipv4, stored: isAdopted ? port.ipv4 : stored };
    });
    const inUse = this.present.flatMap(({ ipv4 }) => ipv4 ?? []);
    const assigned = assignAddresses(canonicalConfig(config), wanted, inUse);
    this.addresses = new Map(nics.flatMap((nic, at) => (assigned[at] === undefined ? [] : [[nic, assigned[at]] as const])));
  }

  nameOf(nic: Pick<NicReservation, 'instanceKey' | 'device' | 'portKey'>): string {
    return portName(this.own.network, nic);
  }

  /** Addresses that have to be stored before a port may have them. */
  get unstored(): ReadonlyMap<Nic, readonly string[]> {
    const differs = ([nic, addresses]: readonly [Nic, PortAddresses]): boolean =>
      listOf(addresses).join() !== (nic.storedAddresses ?? []).join();
    return new Map([...this.addresses].filter(differs).map(([nic, addresses]) => [nic, listOf(addresses)]));
  }

  /** NICs for which the subnet has no free address. They get no port. */
  get unaddressed(): Nic[] {
    return this.nics.filter((nic) => !this.addresses.has(nic));
  }

  /** Empty for a NIC without an address. */
  portsOf(nics: readonly Nic[], { project }: Pick<NetworkSpec, 'project'>): OvnPort[] {
    return nics.flatMap((nic) => {
      const addresses = this.addresses.get(nic);
      if (addresses === undefined) return [];
      // All instances on a project's own network are in that project, so their DNS names need no project suffix.
      const dnsName = nic.dnsName.endsWith(`.${project}`) ? nic.dnsName.slice(0, nic.dnsName.indexOf('.')) : nic.dnsName;
      const config = canonicalConfig(nic.config ?? {});
      const parent = config['nested'] ? { parent: this.nameOf({ ...nic, device: config['nested'] }) } : {};
      const own = dnsName.includes('.') ? { project: dnsName.slice(dnsName.indexOf('.') + 1) } : {};
      return { name: this.nameOf(nic), dnsName, ...own, hwaddr: nic.hwaddr, config, ...addresses, ...parent };
    });
  }
}

export const noAddressFor = ({ device, dnsName }: NicReservation): Fault =>
  new Fault(
    'internal',
    `Insufficient dynamic addresses allocated: the network has no free IPv4 address for NIC ${quote(device)} of instance ${quote(dnsName)}`,
  );
