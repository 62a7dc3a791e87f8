/** `/1.0/network-address-sets`. Fields are in Incus' order. */

import type { ConfigMap } from '../values/config-map.js';

export interface NetworkAddressSetPost {
  name: string;
}

export interface NetworkAddressSetPut {
  /** Addresses, networks and ranges of both families. */
  addresses: string[];
  config: ConfigMap;
  description: string;
}

export interface NetworkAddressSet extends NetworkAddressSetPost, Omit<NetworkAddressSetPut, 'config'> {
  /** Left out where it is empty. */
  config?: ConfigMap;
  used_by: string[];
  project: string;
}

export interface NetworkAddressSetsPost extends NetworkAddressSetPost, NetworkAddressSetPut {}
