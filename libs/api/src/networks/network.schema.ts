import { type Shape, configMap, mapOf, patch, struct, text } from '../values/go-json.schema.js';
import type { NetworkPost, NetworkPut, NetworksPost } from './network.js';

const networkPutFields = {
  config: configMap,
  description: text,
} satisfies Shape<NetworkPut>;

const networksPostFields = {
  ...networkPutFields,
  name: text,
  type: text,
  x_member_config: mapOf(configMap),
} satisfies Shape<NetworksPost>;

const networkPostFields = {
  name: text,
} satisfies Shape<NetworkPost>;

export const NetworksPostSchema = struct<NetworksPost>(networksPostFields);
export const NetworkPostSchema = struct<NetworkPost>(networkPostFields);
export const NetworkPutSchema = struct<NetworkPut>(networkPutFields);
export const NetworkPutPatchSchema = patch<NetworkPut>(networkPutFields);
