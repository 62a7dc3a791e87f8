import { configMap, list, patch, type Shape, struct, text } from '../values/go-json.schema.js';
import type {
  NetworkLoadBalancerBackend,
  NetworkLoadBalancerPort,
  NetworkLoadBalancerPut,
  NetworkLoadBalancersPost,
} from './network-load-balancer.js';

const backendFields = {
  name: text,
  description: text,
  target_port: text,
  target_address: text,
} satisfies Shape<NetworkLoadBalancerBackend>;

const portFields = {
  description: text,
  protocol: text,
  listen_port: text,
  target_backend: list(text),
} satisfies Shape<NetworkLoadBalancerPort>;

const putFields = {
  description: text,
  config: configMap,
  backends: list(struct<NetworkLoadBalancerBackend>(backendFields)),
  ports: list(struct<NetworkLoadBalancerPort>(portFields)),
} satisfies Shape<NetworkLoadBalancerPut>;

export const NetworkLoadBalancersPostSchema = struct<NetworkLoadBalancersPost>({ ...putFields, listen_address: text });
export const NetworkLoadBalancerPutSchema = struct<NetworkLoadBalancerPut>(putFields);
export const NetworkLoadBalancerPutPatchSchema = patch<NetworkLoadBalancerPut>(putFields);
