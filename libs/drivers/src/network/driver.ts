import type { Neighbour } from '../host/helpers/host-monitor.js';
import type { NetworkAclRule } from '@incus/api/networks/network-acl.js';
import type { NetworkForwardPort } from '@incus/api/networks/network-forward.js';
import type { NetworkLoadBalancerState } from '@incus/api/networks/network-load-balancer.js';
import type { NetworkLease, NetworkState } from '@incus/api/networks/network.js';
import type { MeshSpec } from './config/mesh-spec.js';
import type { OvnAcl, OvnLoadBalancer, OvnPeer, OvnTransit, OvnUplink } from './ovn/ovn-network.js';

export interface NetworkSpec {
  readonly id: number;
  readonly project: string;
  readonly name: string;
  readonly config: Readonly<Record<string, string>>;
  /** The ACLs that `security.acls` names, in its order. Default: none. */
  readonly acls?: readonly AclRules[];
  /** Addresses of this member whose traffic goes to instances. Default: none. */
  readonly forwards?: readonly AddressForward[];
  /** Only for networks that are routed by an uplink. */
  readonly overlay?: OverlaySpec;
  /** Only for networks with `portsInDatabase`. */
  readonly mesh?: MeshSpec;
}

/** What names a network on a host. */
export type NetworkName = Pick<NetworkSpec, 'id' | 'name'> & Partial<Pick<NetworkSpec, 'project'>>;

/** The objects that a network with a router of its own depends on. */
export interface OverlaySpec {
  /** Undefined for an isolated network. */
  readonly uplink: OvnUplink | undefined;
  /** All ACLs of its project. */
  readonly acls: readonly OvnAcl[];
  readonly loadBalancers: readonly OvnLoadBalancer[];
  readonly peers: readonly OvnPeer[];
  /** The transit switches that connect it to other OVN deployments. Default: none. */
  readonly transits?: readonly OvnTransit[];
  /** The IDs of the members that have the network. */
  readonly members: readonly number[];
  /** The IDs of the members that may be its gateway to the uplink. Default: all. */
  readonly gateways?: readonly number[];
}

export interface AddressForward {
  readonly listenAddress: string;
  /** `target_address` gets the traffic that matches no port. */
  readonly config: Readonly<Record<string, string>>;
  readonly ports: readonly NetworkForwardPort[];
}

/** The rules of an ACL. Directions are from the view of the instances. */
export type AclRules = Readonly<Record<'ingress' | 'egress', readonly NetworkAclRule[]>>;

/** A NIC on a managed network, for static leases and DNS names. */
export interface NicReservation {
  /** Instance name on disk (`name` or `project_name`). */
  readonly instanceKey: string;
  /** Name for DNS: the instance's, with the project when not default. */
  readonly dnsName: string;
  readonly device: string;
  readonly hwaddr: string;
  readonly ipv4: string | undefined;
  readonly ipv6: string | undefined;
  /**
   * Families in which the NIC may use no other address than its reserved one (`security.ipvN_filtering`): without one
   * in the configuration, the driver picks one and keeps it.
   */
  readonly pin?: readonly (4 | 6)[];
  /** Of a restricted project. It keeps what was once picked for it, and gets no fixed address that a different project has. */
  readonly isGuarded?: boolean;
  /** For an instance that is being created: fixed addresses that another NIC has stay with that NIC. */
  readonly yields?: boolean;
  /** Names the NIC's port in OVN. It stays the same when the instance is renamed. */
  readonly portKey?: string;
  /** On an OVN network, the addresses that the database has for it: `volatile.NAME.last_state.ip_addresses`. */
  readonly storedAddresses?: readonly string[];
  /** The options of the device, for networks that enforce them themselves. */
  readonly config?: Readonly<Record<string, string>>;
}

export type NicRelease = Pick<NicReservation, 'instanceKey' | 'device'> &
  Partial<Pick<NicReservation, 'hwaddr' | 'dnsName' | 'portKey'>> & {
    /** Ends only the reservation. The NIC's DHCP leases expire by themselves. */
    readonly keepsLeases?: boolean;
  };

/** The addresses that were reserved for a NIC. */
export interface ReservedAddresses {
  readonly ipv4: string | undefined;
  readonly ipv6: string | undefined;
}

/** A NIC whose DHCP leases `GET …/leases` may show. */
export interface KnownNic {
  readonly instanceKey?: string;
  readonly hostname: string;
  readonly hwaddr: string;
  readonly ipv4: string | undefined;
  readonly ipv6: string | undefined;
  /** The member that its instance is on. Default: the member that lists the leases. */
  readonly location?: string;
}

/** Runs managed networks of one type on this member. */
export interface NetworkDriver {
  readonly type: string;
  /** @throws Fault `invalid` with Incus' message. */
  checkName(name: string): void;
  /** @throws Fault `invalid` naming the key. */
  validate(name: string, config: Readonly<Record<string, string>>): void;
  /**
   * Checks that the addresses of a valid configuration fit together.
   * @param former The stored configuration. Its values are not checked again.
   * @throws Fault `invalid` naming the key.
   */
  validateAddresses(name: string, config: Readonly<Record<string, string>>, former?: Readonly<Record<string, string>>): void;
  /**
   * For create: fills in what was left out or is `auto`, with subnets that collide with nothing on the host.
   * @param taken Subnets (CIDR) to avoid besides, such as those of networks that are not up here.
   */
  fill(name: string, config: Readonly<Record<string, string>>, taken?: readonly string[]): Promise<Readonly<Record<string, string>>>;
  /** For update: replaces `auto` only. A key that was unset stays so. */
  resolveAuto(name: string, config: Readonly<Record<string, string>>, taken?: readonly string[]): Promise<Readonly<Record<string, string>>>;
  /** Makes the host match the spec from any state. It serves to create, update and start a network. @throws Fault, PartlyApplied */
  converge(network: NetworkSpec, reservations: readonly NicReservation[]): Promise<void>;
  /** Replaces the network's firewall rules atomically, and changes nothing else. @throws Fault, PartlyApplied */
  applyRules(network: NetworkSpec, reservations: readonly NicReservation[]): Promise<void>;
  /**
   * As {@link applyRules}, when only the ACLs of {@link OverlaySpec} have changed.
   * @returns False if the network is missing. The caller then applies all rules.
   */
  applyAcls?(network: NetworkSpec): Promise<boolean>;
  /** What the host lacks of a network that was applied, as sentences. {@link converge} repairs it. Firewall rules are not compared. */
  faults?(network: NetworkName & Pick<NetworkSpec, 'config'>): Promise<string[]>;
  /** From now on, the network's guests reach nothing beyond it while the host's firewall is flushed. It never rejects. */
  failClosed?(network: NetworkSpec): Promise<void>;
  /** Why DHCP has no IPv4 address for this NIC, with the next step. Not needed if a start fails without one. */
  addressLack?(network: NetworkSpec, nic: NicReservation): Promise<string | undefined>;
  /** The addresses at which the host reaches this NIC and nothing else. Not needed with `portsInDatabase`. */
  givenAddresses?(network: NetworkSpec, nic: NicReservation): string[];
  /** Removes everything from the host: interface, processes, firewall rules, files. Safe to repeat. */
  remove(network: NetworkName): Promise<void>;
  /**
   * Cleans up after a network that has a directory on this host but no row in the database. Its type is unknown, so every driver is
   * asked: do nothing if the directory is another type's.
   */
  removeLeftovers?(name: string): Promise<void>;
  /** Stops what runs on the host but keeps leases. */
  stop(network: NetworkName): Promise<void>;
  /**
   * Stops the network and moves its files to the new name, leases included. `converge` under the new name starts it.
   * @throws Fault if an interface already has the new name
   */
  rename(network: NetworkName, newName: string): Promise<void>;
  /** With `appliesAfterCommit`: checks a NIC that is about to be committed, and changes nothing. @throws Fault if it would not fit */
  admit?(network: NetworkSpec, nic: NicReservation): Promise<void>;
  /** Sets a NIC's static lease and name, live. @returns its addresses, with those picked for `pin`. */
  reserve(network: NetworkSpec, nic: NicReservation): Promise<ReservedAddresses>;
  /**
   * Removes the static lease of a deleted NIC. Unless `keepsLeases` is set, it also ends the DHCP leases that match `hwaddr` or `dnsName`.
   */
  release(network: NetworkSpec, nic: NicRelease): Promise<void>;
  /**
   * With `portsInDatabase`: applies the ports with these MAC addresses as the database has them now, also deleted ones. Does nothing
   * while the network is down. @param hwaddrs Default: all.
   */
  followPorts?(network: number, hwaddrs?: readonly string[]): Promise<void>;
  /** With `portsInDatabase`: call before a stored NIC is used. DHCP serves it afterwards. @throws Fault if it cannot get its addresses */
  claimPort?(network: number, instance: number, nic: NicReservation): Promise<void>;

  /** Whether the host's unconfirmed entry would hide the new owner of its address. It does no I/O. */
  mayMislead?(entry: Neighbour): boolean;
  /** Deletes such entries. @param links Default: all. */
  dropMisleading?(links?: ReadonlySet<string>): Promise<void>;

  /** Keeps the filters that protect other members for the networks that are not up here. Each call names all of them. It never rejects. */
  guardUnavailable?(networks: readonly NetworkSpec[]): Promise<void>;
  /** With `portsInDatabase`: the addresses of the forwards and load balancers whose rules are in effect on this member. */
  listenAddresses?(): string[];
  leases(network: NetworkSpec, known: readonly KnownNic[], location: string): Promise<NetworkLease[]>;
  state(network: NetworkName & Pick<NetworkSpec, 'config'>): Promise<NetworkState>;
  /** With `loadBalancers`: the results of the latest health checks of a load balancer's backends. */
  backendHealth?(balancer: OvnLoadBalancer): Promise<NetworkLoadBalancerState['backend_health']>;
  /** With `peering`: the transit switches that connect its networks to other deployments. */
  readonly transits?: TransitSwitches;
}

export interface TransitSwitches {
  /** Reserves a network's port and addresses on a transit switch. @throws Fault */
  join(network: number, transit: OvnTransit): Promise<unknown>;
  /** Frees what {@link join} reserved. @throws Fault */
  leave(transit: OvnTransit): Promise<void>;
}
