import type { NetworkAclRule } from '@incus/api/networks/network-acl.js';
import type { OvsdbRemote } from '../../ovsdb/ovsdb-connection.js';
import type { NetworkForwardPort } from '@incus/api/networks/network-forward.js';

/** Everything that determines the rows of an OVN network in the northbound database. */
export interface OvnNetwork {
  readonly id: number;
  readonly config: Readonly<Record<string, string>>;
  /** Undefined for an isolated network. */
  readonly uplink: OvnUplink | undefined;
  /** MAC address of its router. */
  readonly hwaddr: string;
  readonly ports: readonly OvnPort[];
  /** The ACLs that its ports have, and the ACLs that those name. */
  readonly acls: readonly OvnAcl[];
  readonly forwards: readonly OvnForward[];
  readonly loadBalancers: readonly OvnLoadBalancer[];
  readonly peers: readonly OvnPeer[];
  readonly transits: readonly TransitLink[];
  /** The ports for external interfaces of members. */
  readonly externalPorts: readonly string[];
  /** The members that can be its gateway, with their chassis names. */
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

/** A NIC with its addresses. */
export interface OvnPort {
  /** The name of the logical switch port. */
  readonly name: string;
  readonly dnsName: string;
  /** Of an instance that is not in the network's project. It searches its project's domain instead of the network's. */
  readonly project?: string | undefined;
  readonly hwaddr: string;
  readonly ipv4: string | undefined;
  readonly ipv6: string | undefined;
  /** The options of the device. */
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

/** A peered network, which this one reaches without NAT. */
export interface OvnPeer {
  readonly network: number;
  /** Addresses of the other network's router, with their subnets. */
  readonly gateways: readonly string[];
  /** The routes of the other network's NICs. */
  readonly routes: readonly string[];
}

/** A transit switch that routers of several OVN deployments share, and the interconnection databases that hold it. */
export interface OvnTransit {
  readonly name: string;
  readonly northbound: OvsdbRemote;
  readonly southbound: OvsdbRemote;
}

/** A network's port on a transit switch. */
export interface TransitLink {
  /** The name of the switch. */
  readonly name: string;
  /** The name of this deployment's availability zone. */
  readonly zone: string;
  /** The router's addresses on the switch, in CIDR form. */
  readonly addresses: readonly string[];
  /** The chassis that are gateways to other deployments. */
  readonly gateways: readonly string[];
  /** Given to the port by OVN. */
  readonly tunnelKey?: string | undefined;
}
