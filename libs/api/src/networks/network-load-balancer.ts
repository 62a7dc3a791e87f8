/** `/1.0/networks/{name}/load-balancers`. Fields are in Incus' order. */

import type { ConfigMap } from '../values/config-map.js';

export interface NetworkLoadBalancerBackend {
  name: string;
  description: string;
  target_port: string;
  target_address: string;
}

export interface NetworkLoadBalancerPort {
  description: string;
  protocol: string;
  listen_port: string;
  target_backend: string[];
}

export interface NetworkLoadBalancersPost extends NetworkLoadBalancerPut {
  listen_address: string;
}

export interface NetworkLoadBalancerPut {
  description: string;
  config: ConfigMap;
  backends: NetworkLoadBalancerBackend[];
  ports: NetworkLoadBalancerPort[];
}

export interface NetworkLoadBalancer extends NetworkLoadBalancerPut {
  listen_address: string;
  location: string;
}

export interface NetworkLoadBalancerState {
  backend_health: Record<string, NetworkLoadBalancerStateBackendHealth>;
}

export interface NetworkLoadBalancerStateBackendHealth {
  address: string;
  ports: NetworkLoadBalancerStateBackendHealthPort[];
}

export interface NetworkLoadBalancerStateBackendHealthPort {
  protocol: string;
  port: number;
  status: string;
}
