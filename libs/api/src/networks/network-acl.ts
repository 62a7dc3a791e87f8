/** `/1.0/network-acls`. Fields are in Incus' order. */

import type { ConfigMap } from '../values/config-map.js';

export interface NetworkAclRule {
  action: string;
  source?: string;
  destination?: string;
  protocol?: string;
  source_port?: string;
  destination_port?: string;
  icmp_type?: string;
  icmp_code?: string;
  description?: string;
  state: string;
}

export interface NetworkAclPost {
  name: string;
}

export interface NetworkAclPut {
  description: string;
  egress: NetworkAclRule[];
  ingress: NetworkAclRule[];
  config: ConfigMap;
}

export interface NetworkAcl extends NetworkAclPost, NetworkAclPut {
  used_by: string[];
  project: string;
}

export interface NetworkAclsPost extends NetworkAclPost, NetworkAclPut {}
