import { configMap, flag, list, patch, type Shape, struct, text } from '../values/go-json.schema.js';
import type { NetworkForwardPort, NetworkForwardPut, NetworkForwardsPost } from './network-forward.js';

const portFields = {
  description: text,
  protocol: text,
  listen_port: text,
  target_port: text,
  target_address: text,
  snat: flag,
} satisfies Shape<NetworkForwardPort>;

const putFields = {
  description: text,
  config: configMap,
  ports: list(struct<NetworkForwardPort>(portFields)),
} satisfies Shape<NetworkForwardPut>;

export const NetworkForwardsPostSchema = struct<NetworkForwardsPost>({ ...putFields, listen_address: text });
export const NetworkForwardPutSchema = struct<NetworkForwardPut>(putFields);
export const NetworkForwardPutPatchSchema = patch<NetworkForwardPut>(putFields);
