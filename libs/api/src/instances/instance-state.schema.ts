import { type Shape, flag, integer, struct, text } from '../values/go-json.schema.js';
import type { InstanceStatePut } from './instance-state.js';

export const instanceStatePutFields = {
  action: text,
  timeout: integer,
  force: flag,
  stateful: flag,
} satisfies Shape<InstanceStatePut>;

export const InstanceStatePutSchema = struct<InstanceStatePut>(instanceStatePutFields);
