import { type Shape, configMap, mapOf, patch, struct, text } from '../values/go-json.schema.js';
import type { StoragePoolPut, StoragePoolsPost } from './storage-pool.js';

const storagePoolPutFields = {
  config: configMap,
  description: text,
} satisfies Shape<StoragePoolPut>;

const storagePoolsPostFields = {
  ...storagePoolPutFields,
  name: text,
  driver: text,
  x_member_config: mapOf(configMap),
} satisfies Shape<StoragePoolsPost>;

export const StoragePoolsPostSchema = struct<StoragePoolsPost>(storagePoolsPostFields);
export const StoragePoolPutSchema = struct<StoragePoolPut>(storagePoolPutFields);
export const StoragePoolPutPatchSchema = patch<StoragePoolPut>(storagePoolPutFields);
