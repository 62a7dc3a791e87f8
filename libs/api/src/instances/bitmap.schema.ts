import type { StorageVolumeBitmapsPost } from './bitmap.js';
import { flag, integer, struct, text } from '../values/go-json.schema.js';

export const StorageVolumeBitmapsPostSchema = struct<StorageVolumeBitmapsPost>({
  name: text,
  granularity: integer,
  persistent: flag,
  disabled: flag,
});
