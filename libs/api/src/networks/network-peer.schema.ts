import { configMap, patch, type Shape, struct, text } from '../values/go-json.schema.js';
import type { NetworkPeerPut, NetworkPeersPost } from './network-peer.js';

const putFields = { description: text, config: configMap } satisfies Shape<NetworkPeerPut>;

export const NetworkPeersPostSchema = struct<NetworkPeersPost>({
  ...putFields,
  name: text,
  target_project: text,
  target_network: text,
  type: text,
  target_integration: text,
});
export const NetworkPeerPutSchema = struct<NetworkPeerPut>(putFields);
export const NetworkPeerPutPatchSchema = patch<NetworkPeerPut>(putFields);
