import type { InstanceStateNetworkAddress } from '@incus/api/instances/instance-state.js';
import type { View } from '@incus/db/store/store.js';
import type { KnownNic, NicRelease, NicReservation, ReservedAddresses } from '@incus/drivers/network/driver.js';
import type { NicRules } from '@incus/drivers/network/firewall/nic-filter.js';
import { port } from '../port.js';

/** What a NIC device with `network=` or `parent=` gets from the managed network behind it. */
export interface NicAttachment {
  /** Bridge interface to attach the host side to. */
  readonly parent: string;
  readonly mtu: number | undefined;
  /** Name of the managed network, when there is one behind the parent. */
  readonly network: string | undefined;
  /** Where OVN connects the interface; `parent` is empty then. */
  readonly ovn?: { readonly openVSwitch: string; readonly bridge: string; readonly network: number };
  /** The bridge sends back to a port what came from there: some of its instances are reached by forwarded addresses. */
  readonly hairpin: boolean;
}

/** What instances need of the networks. Implemented by the networks feature. */
export interface NicAttachments {
  /**
   * The device as it would be without its network: one that names a network that is an interface of the host gets what the network
   * says of it.
   */
  onHost(project: string, device: Readonly<Record<string, string>>): Readonly<Record<string, string>>;
  /** @throws Fault `not-found` when a named network does not exist, `invalid` when a parent is no interface. */
  attachment(project: string, device: Readonly<Record<string, string>>): Promise<NicAttachment>;
  /** Name of the managed network an interface is on, if it is one; whether its parent exists does not matter before a start. */
  managedNetwork(project: string, device: Readonly<Record<string, string>>): Promise<string | undefined>;
  /** Tells DHCP and DNS of a bridge about a NIC, before the instance starts. Does nothing on an OVN network: see {@link writePort}. */
  reserve(project: string, network: string, nic: NicReservation): Promise<ReservedAddresses>;
  /**
   * What an interface may send and get, as its options have it; undefined: everything.
   * @throws Fault `invalid` for an access list that does not exist.
   */
  rules(project: string, device: Readonly<Record<string, string>>, nic: NicReservation): Promise<NicRules | undefined>;
  /** IPv4 addresses that the DHCP server of its network gave an interface: for guests that do not tell their addresses. */
  leased(project: string, device: Readonly<Record<string, string>>, nic: NicReservation): Promise<InstanceStateNetworkAddress[]>;
  /** Undoes {@link reserve}. Nothing to do, and no error, when the network has gone. */
  release(project: string, network: string, nic: NicRelease): Promise<void>;
  /** Before a new or changed NIC is committed. Like the next two, does nothing on a bridge. @throws Fault if OVN could not take it */
  admitPort(project: string, network: string, nic: NicReservation): Promise<void>;
  /** After the commit: stores the NIC's addresses, then writes its port to OVN as the database has it. */
  writePort(project: string, network: string, nic: NicReservation): Promise<void>;
  /** After the commit: removes the port from OVN, unless the database still has the NIC. */
  removePort(project: string, network: string, nic: NicRelease): Promise<void>;
}
export const NicAttachments = port('NicAttachments');

/** The interfaces of all instances on a network, for leases and reservations. Implemented by the instances feature. */
export interface NetworkNics {
  /** @param project The network's own. Each interface carries the project of its instance. @param view Default: this member's replica now. */
  on(
    project: string,
    network: string,
    view?: View,
  ): readonly (NicReservation & KnownNic & { readonly project: string; readonly instanceId: number })[];
}
export const NetworkNics = port('NetworkNics');
