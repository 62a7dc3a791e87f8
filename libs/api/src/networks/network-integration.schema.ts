import { configMap, patch, type Shape, struct, text } from '../values/go-json.schema.js';
import type { NetworkIntegrationPost, NetworkIntegrationPut, NetworkIntegrationsPost } from './network-integration.js';

const putFields = {
  description: text,
  config: configMap,
} satisfies Shape<NetworkIntegrationPut>;

export const NetworkIntegrationsPostSchema = struct<NetworkIntegrationsPost>({ ...putFields, name: text, type: text });
export const NetworkIntegrationPostSchema = struct<NetworkIntegrationPost>({ name: text });
export const NetworkIntegrationPutSchema = struct<NetworkIntegrationPut>(putFields);
export const NetworkIntegrationPutPatchSchema = patch<NetworkIntegrationPut>(putFields);
