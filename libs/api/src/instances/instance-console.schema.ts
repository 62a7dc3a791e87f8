import { type Shape, flag, integer, struct, text } from '../values/go-json.schema.js';
import type { InstanceConsolePost } from './instance-console.js';

const instanceConsolePostFields = {
  width: integer,
  height: integer,
  type: text,
  force: flag,
} satisfies Shape<InstanceConsolePost>;

export const InstanceConsolePostSchema = struct<InstanceConsolePost>(instanceConsolePostFields);
