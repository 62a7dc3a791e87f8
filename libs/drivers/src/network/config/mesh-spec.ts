/** What the driver of mesh networks learns from the cluster's database. */
import type { NetworkLoadBalancerBackend, NetworkLoadBalancerPort } from '@incus/api/networks/network-load-balancer.js';

export interface MeshAddresses {
  readonly hwaddr: string;
  readonly ipv4: string | null;
  readonly ipv6: string | null;
}

/** A NIC on a mesh network. */
export interface MeshPort extends MeshAddresses {
  /** The member of its instance. */
  readonly nodeId: number;
  readonly name: string;
  /** The DNS label of the instance's project. Empty in the network's own project. */
  readonly subdomain: string;
  /** Further names, separated by commas. */
  readonly aliases: string;
}

/** A member with its own addresses in the network. */
export interface MeshMember extends MeshAddresses {
  readonly nodeId: number;
  /** Where it receives tunnel packets. Undefined until it has announced that. The address is empty outside a cluster. */
  readonly endpoint: { readonly address: string; readonly mtu: number; readonly publicKey?: string } | undefined;
}

export interface MeshSpec {
  /** The ID of this member. */
  readonly self: number;
  /** All that have the network, this one included. */
  readonly members: readonly MeshMember[];
  /** Default: no load balancers, and no target on this member. */
  readonly listeners?: MeshListeners;
}

/** `unknown`: the instance has not reported yet. `silent`: its host does not answer. `vacant`: no NIC has the address. */
export type BackendStatus = 'online' | 'offline' | 'unknown' | 'silent' | 'vacant';

export interface MeshBalancer {
  readonly listenAddress: string;
  readonly backends: readonly (NetworkLoadBalancerBackend & { readonly status: BackendStatus })[];
  readonly ports: readonly NetworkLoadBalancerPort[];
}

export interface MeshListeners {
  readonly balancers: readonly MeshBalancer[];
  /** The targets of forwards and load balancers that are NICs on this member. */
  readonly localTargets: readonly string[];
  /** The listen addresses of the forwards that follow their targets, whose connections outlast a move. */
  readonly following?: readonly string[];
}

export interface MeshAccess {
  /** As this member's replica has them now. @param hwaddrs Default: all. */
  ports(network: number, hwaddrs?: readonly string[]): readonly MeshPort[];
  /** Makes sure that a stored NIC has its port with all addresses. @throws Fault that names the cause */
  claim(network: number, instance: number, device: string): Promise<void>;
}
