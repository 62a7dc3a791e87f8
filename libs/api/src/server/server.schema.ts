import { type Shape, configMap, patch, struct } from '../values/go-json.schema.js';
import type { ServerPut } from './server.js';

const serverPutFields = {
  config: configMap,
} satisfies Shape<ServerPut>;

export const ServerPutSchema = struct<ServerPut>(serverPutFields);
export const ServerPutPatchSchema = patch<ServerPut>(serverPutFields);
