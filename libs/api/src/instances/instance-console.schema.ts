import { type Shape, flag, integer, struct, text, textMap } from '../values/go-json.schema.js';
import type { InstanceConsoleControl, InstanceConsolePost } from './instance-console.js';

const instanceConsolePostFields = {
  width: integer,
  height: integer,
  type: text,
  force: flag,
} satisfies Shape<InstanceConsolePost>;

const instanceConsoleControlFields = {
  command: text,
  args: textMap,
} satisfies Shape<InstanceConsoleControl>;

export const InstanceConsolePostSchema = struct<InstanceConsolePost>(instanceConsolePostFields);
export const InstanceConsoleControlSchema = struct<InstanceConsoleControl>(instanceConsoleControlFields);
