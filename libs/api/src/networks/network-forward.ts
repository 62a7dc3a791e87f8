/** `/1.0/networks/{name}/forwards`. Fields are in Incus' order. */

import type { ConfigMap } from '../values/config-map.js';

export interface NetworkForwardPort {
  description: string;
  protocol: string;
  listen_port: string;
  target_port: string;
  target_address: string;
  /** Connections from the target's ports leave from the forward's address and ports. */
  snat?: boolean;
}

export interface NetworkForwardsPost extends NetworkForwardPut {
  listen_address: string;
}

export interface NetworkForwardPut {
  description: string;
  config: ConfigMap;
  ports: NetworkForwardPort[];
}

export interface NetworkForward extends NetworkForwardPut {
  listen_address: string;
  location: string;
}
