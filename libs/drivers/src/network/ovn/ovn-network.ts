import type { NetworkAclRule } from '@incus/api/networks/network-acl.js';
import type { OvsdbRemote } from '../../ovsdb/ovsdb-connection.js';
import type { NetworkForwardPort } from '@incus/api/networks/network-forward.js';

/** An OVN network with all that decides how it looks in the northbound database. */
export interface OvnNetwork {
  readonly id: number;
  readonly config: Readonly<Record<string, string>>;
  /** The network that leads outside; undefined: none does. */
  readonly uplink: OvnUplink | undefined;
  /** MAC address of its router. */
  readonly hwaddr: string;
  readonly ports: readonly OvnPort[];
  /** Access lists that its ports have, and those that these name. */
  readonly acls: readonly OvnAcl[];
  readonly forwards: readonly OvnForward[];
  readonly loadBalancers: readonly OvnLoadBalancer[];
  readonly peers: readonly OvnPeer[];
  readonly transits: readonly TransitLink[];
  /** Ports that are interfaces of members, not of instances. */
  readonly externalPorts: readonly string[];
  /** Members that can be its gateway, as Open vSwitch calls them. */
  readonly chassis: readonly { readonly member: number; readonly name: string }[];
}

export interface OvnForward {
  readonly listenAddress: string;
  readonly config: Readonly<Record<string, string>>;
  readonly ports: readonly NetworkForwardPort[];
}

export interface OvnUplink {
  readonly id: number;
  readonly name: string;
  readonly config: Readonly<Record<string, string>>;
}

/** An interface of an instance, with its addresses. */
export interface OvnPort {
  /** Of the logical switch port. */
  readonly name: string;
  readonly dnsName: string;
  readonly hwaddr: string;
  readonly ipv4: string | undefined;
  readonly ipv6: string | undefined;
  /** Of the device. */
  readonly config: Readonly<Record<string, string>>;
  /** Port of the same instance that carries this one in a VLAN. */
  readonly parent?: string;
}

export type AddressedPort = Pick<OvnPort, 'name' | 'ipv4' | 'ipv6'>;

export interface OvnAcl {
  readonly id: number;
  readonly name: string;
  readonly ingress: readonly NetworkAclRule[];
  readonly egress: readonly NetworkAclRule[];
  /** The address sets that its rules name, unless their addresses are in the rules. */
  readonly sets?: readonly { readonly id: number; readonly name: string; readonly addresses: readonly string[] }[];
  /** The peers that its rules name as `@network/peer`, each with the ID of the network behind it. Undefined: the link is not up. */
  readonly peers?: readonly { readonly subject: string; readonly network: number | undefined }[];
}

export interface OvnLoadBalancer {
  readonly listenAddress: string;
  readonly config: Readonly<Record<string, string>>;
  readonly backends: readonly { readonly name: string; readonly target_address: string; readonly target_port: string }[];
  readonly ports: readonly { readonly protocol: string; readonly listen_port: string; readonly target_backend: readonly string[] }[];
}

/** Another network that this one reaches without NAT, because both want it. */
export interface OvnPeer {
  readonly network: number;
  /** Addresses of the other network's router, with their subnets. */
  readonly gateways: readonly string[];
  /** What else the other network's instances are reached by. */
  readonly routes: readonly string[];
}

/** A switch that routers of several OVN deployments share, and the databases in which these meet. */
export interface OvnTransit {
  readonly name: string;
  readonly northbound: OvsdbRemote;
  readonly southbound: OvsdbRemote;
}

/** A network's place on a transit switch. */
export interface TransitLink {
  /** Of the switch. */
  readonly name: string;
  /** What OVN calls this deployment. */
  readonly zone: string;
  /** Of the router there, with their subnets. */
  readonly addresses: readonly string[];
  /** Hosts that pass packets on. */
  readonly gateways: readonly string[];
  /** Given to the port by OVN. */
  readonly tunnelKey?: string | undefined;
}
