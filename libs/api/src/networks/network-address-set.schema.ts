import { configMap, list, patch, type Shape, struct, text } from '../values/go-json.schema.js';
import type { NetworkAddressSetPost, NetworkAddressSetPut, NetworkAddressSetsPost } from './network-address-set.js';

const putFields = { addresses: list(text), config: configMap, description: text } satisfies Shape<NetworkAddressSetPut>;

export const NetworkAddressSetsPostSchema = struct<NetworkAddressSetsPost>({ ...putFields, name: text });
export const NetworkAddressSetPostSchema = struct<NetworkAddressSetPost>({ name: text });
export const NetworkAddressSetPutSchema = struct<NetworkAddressSetPut>(putFields);
export const NetworkAddressSetPutPatchSchema = patch<NetworkAddressSetPut>(putFields);
