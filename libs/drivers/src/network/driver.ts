import type { NetworkAclRule } from '@incus/api/networks/network-acl.js';
import type { NetworkForwardPort } from '@incus/api/networks/network-forward.js';
import type { NetworkLoadBalancerState } from '@incus/api/networks/network-load-balancer.js';
import type { NetworkLease, NetworkState } from '@incus/api/networks/network.js';
import type { OvnAcl, OvnLoadBalancer, OvnPeer, OvnTransit, OvnUplink } from './ovn/ovn-network.js';

export interface NetworkSpec {
  readonly id: number;
  readonly project: string;
  readonly name: string;
  readonly config: Readonly<Record<string, string>>;
  /** The access lists that `security.acls` names, in its order. Default: none. */
  readonly acls?: readonly AclRules[];
  /** Addresses of this member whose traffic goes to instances. Default: none. */
  readonly forwards?: readonly AddressForward[];
  /** Of an OVN network, what it has with others. */
  readonly overlay?: OverlaySpec;
}

/** What an OVN network has that bridges do not. */
export interface OverlaySpec {
  /** Undefined: it is isolated. */
  readonly uplink: OvnUplink | undefined;
  /** Access lists of its project. */
  readonly acls: readonly OvnAcl[];
  readonly loadBalancers: readonly OvnLoadBalancer[];
  readonly peers: readonly OvnPeer[];
  /** Ways to networks of other OVN deployments. Default: none. */
  readonly transits?: readonly OvnTransit[];
  /** Ids of the members that have the network. */
  readonly members: readonly number[];
  /** Ids of those that may pass on its packets to the uplink. Default: all. */
  readonly gateways?: readonly number[];
}

export interface AddressForward {
  readonly listenAddress: string;
  /** `target_address` gets what no port rule is about. */
  readonly config: Readonly<Record<string, string>>;
  readonly ports: readonly NetworkForwardPort[];
}

/** Rules of an access list, by where packets go as the instances see it. */
export type AclRules = Readonly<Record<'ingress' | 'egress', readonly NetworkAclRule[]>>;

/** A NIC's place on a managed network, for static leases and names. */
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
  /** Of an instance that is being made: fixed addresses that another interface has stay that one's. */
  readonly yields?: boolean;
  /** Names the interface in OVN, whatever the instance is called. */
  readonly portKey?: string;
  /** On an OVN network, the addresses that the database has for it: `volatile.NAME.last_state.ip_addresses`. */
  readonly storedAddresses?: readonly string[];
  /** Options of the device, for networks that carry them out themselves. */
  readonly config?: Readonly<Record<string, string>>;
}

export type NicRelease = Pick<NicReservation, 'instanceKey' | 'device'> &
  Partial<Pick<NicReservation, 'hwaddr' | 'dnsName' | 'portKey'>> & {
    /** Only the reservation ends: what was leased to the interface by DHCP runs out by itself. */
    readonly keepsLeases?: boolean;
  };

/** What is reserved for a NIC in the end. */
export interface ReservedAddresses {
  readonly ipv4: string | undefined;
  readonly ipv6: string | undefined;
}

/** A member that can name DHCP clients of a network, as for `GET …/leases`. */
export interface KnownNic {
  readonly hostname: string;
  readonly hwaddr: string;
  readonly ipv4: string | undefined;
  readonly ipv6: string | undefined;
  /** The member its instance is on. Default: the one asked. */
  readonly location?: string;
}

/** Runs managed networks of one type on this member. */
export interface NetworkDriver {
  readonly type: string;
  /** @throws Fault `invalid` with the contract's text. */
  checkName(name: string): void;
  /** @throws Fault `invalid` naming the key. */
  validate(name: string, config: Readonly<Record<string, string>>): void;
  /**
   * Whether the addresses of a valid configuration fit together.
   * @param former What the network has already: it is not judged again. @throws Fault `invalid` naming the key.
   */
  validateAddresses(name: string, config: Readonly<Record<string, string>>, former?: Readonly<Record<string, string>>): void;
  /**
   * For create: fills in what was left out or is `auto`, with subnets that collide with nothing on the host.
   * @param taken Subnets (CIDR) to avoid besides, such as those of networks that are not up here.
   */
  fill(name: string, config: Readonly<Record<string, string>>, taken?: readonly string[]): Promise<Readonly<Record<string, string>>>;
  /** For update: replaces `auto` only. A key that was unset stays so. */
  resolveAuto(name: string, config: Readonly<Record<string, string>>, taken?: readonly string[]): Promise<Readonly<Record<string, string>>>;
  /** Makes the host match the spec, from whatever it is now: create, update and start are one. @throws Fault, PartlyApplied */
  converge(network: NetworkSpec, reservations: readonly NicReservation[]): Promise<void>;
  /** Replaces what the firewall does for the network, all at once, and touches nothing else of it. @throws Fault, PartlyApplied */
  applyRules(network: NetworkSpec, reservations: readonly NicReservation[]): Promise<void>;
  /**
   * As {@link applyRules}, when nothing but access lists of {@link OverlaySpec} has changed.
   * @returns Whether the network is there; if not, all of it has to be made.
   */
  applyAcls?(network: NetworkSpec): Promise<boolean>;
  /** Removes everything from the host: interface, processes, firewall rules, files. Safe to repeat. */
  remove(network: Pick<NetworkSpec, 'id' | 'name'>): Promise<void>;
  /**
   * Cleans up after a network that has a directory on this host but no row in the database. Its type is unknown, so every driver is
   * asked: do nothing if the directory is another type's.
   */
  removeLeftovers?(name: string): Promise<void>;
  /** Stops what runs on the host but keeps leases. */
  stop(network: Pick<NetworkSpec, 'id' | 'name'>): Promise<void>;
  /**
   * Stops the network and moves its files to the new name, leases included. `converge` under the new name starts it.
   * @throws Fault when the new name is an interface's already.
   */
  rename(network: Pick<NetworkSpec, 'id' | 'name'>, newName: string): Promise<void>;
  /** With `appliesAfterCommit`: checks a NIC that is about to be committed, and changes nothing. @throws Fault if it would not fit */
  admit?(network: NetworkSpec, nic: NicReservation): Promise<void>;
  /** Sets a NIC's static lease and name, live. @returns its addresses, with those picked for `pin`. */
  reserve(network: NetworkSpec, nic: NicReservation): Promise<ReservedAddresses>;
  /** The NIC is gone for good: forgets its static lease, and ends the leases it holds where `hwaddr` or `dnsName` tell them, unless they are to stay. */
  release(network: NetworkSpec, nic: NicRelease): Promise<void>;
  leases(network: NetworkSpec, known: readonly KnownNic[], location: string): Promise<NetworkLease[]>;
  state(network: Pick<NetworkSpec, 'id' | 'name' | 'config'>): Promise<NetworkState>;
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
