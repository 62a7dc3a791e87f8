/** `/1.0/networks/{name}/peers`. Fields are in Incus' order. */

import type { ConfigMap } from '../values/config-map.js';

export interface NetworkPeersPost extends NetworkPeerPut {
  name: string;
  target_project?: string;
  target_network?: string;
  type: string;
  target_integration?: string;
}

export interface NetworkPeerPut {
  description: string;
  config: ConfigMap;
}

export interface NetworkPeer extends NetworkPeerPut {
  name: string;
  target_project?: string;
  target_network?: string;
  status: string;
  used_by: string[];
  type: string;
  target_integration?: string;
}
