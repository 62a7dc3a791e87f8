/** `/1.0/networks` and `/1.0/network-allocations`. Fields are in Incus' order. */

import type { ConfigMap } from '../values/config-map.js';

export interface NetworksPost extends NetworkPut {
  name: string;
  type: string;
  /** Member-specific keys, by member name. Extension `x_member_config`, which Incus does not have. */
  x_member_config?: Record<string, ConfigMap>;
}

export interface NetworkPost {
  name: string;
}

export interface NetworkPut {
  config: ConfigMap;
  description: string;
}

export interface Network extends NetworkPut {
  name: string;
  type: string;
  used_by: string[];
  managed: boolean;
  status: string;
  /** Members that have it; null for interfaces that are not ours. */
  locations: string[] | null;
  project: string;
}

/** `GET /1.0/networks/{name}/leases`: one lease. */
export interface NetworkLease {
  hostname: string;
  hwaddr: string;
  address: string;
  /** static, dynamic, gateway or uplink. */
  type: string;
  location: string;
}

/** `GET /1.0/networks/{name}/state`. Optional parts are null, as in Incus. */
export interface NetworkState {
  addresses: NetworkStateAddress[];
  counters: NetworkStateCounters | null;
  hwaddr: string;
  mtu: number;
  state: string;
  type: string;
  bond: NetworkStateBond | null;
  bridge: NetworkStateBridge | null;
  vlan: NetworkStateVlan | null;
  ovn: NetworkStateOvn | null;
}

export interface NetworkStateAddress {
  family: string;
  address: string;
  netmask: string;
  scope: string;
}

export interface NetworkStateCounters {
  bytes_received: number;
  bytes_sent: number;
  packets_received: number;
  packets_sent: number;
}

export interface NetworkStateBond {
  mode: string;
  transmit_policy: string;
  up_delay: number;
  down_delay: number;
  mii_frequency: number;
  mii_state: string;
  lower_devices: string[];
}

export interface NetworkStateBridge {
  id: string;
  stp: boolean;
  forward_delay: number;
  vlan_default: number;
  vlan_filtering: boolean;
  upper_devices: string[];
}

export interface NetworkStateVlan {
  lower_device: string;
  vid: number;
}

export interface NetworkStateOvn {
  chassis: string;
  logical_router: string;
  logical_switch: string;
  uplink_ipv4: string;
  uplink_ipv6: string;
}

export interface NetworkAllocations {
  addresses: string;
  hwaddr: string;
  nat: boolean;
  type: string;
  used_by: string;
  /** Extension `network_allocations_network`. */
  network?: string;
  /** Extension `network_allocations_project`. */
  project?: string;
}
