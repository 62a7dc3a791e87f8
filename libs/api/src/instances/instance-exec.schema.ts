import { type Shape, flag, integer, nullableConfigMap, struct, text, textMap, texts, uint32 } from '../values/go-json.schema.js';
import type { InstanceExecControl, InstanceExecPost } from './instance-exec.js';

const instanceExecPostFields = {
  command: texts,
  'wait-for-websocket': flag,
  interactive: flag,
  environment: nullableConfigMap,
  width: integer,
  height: integer,
  'record-output': flag,
  user: uint32,
  group: uint32,
  cwd: text,
} satisfies Shape<InstanceExecPost>;

const instanceExecControlFields = {
  command: text,
  args: textMap,
  signal: integer,
} satisfies Shape<InstanceExecControl>;

export const InstanceExecPostSchema = struct<InstanceExecPost>(instanceExecPostFields);
export const InstanceExecControlSchema = struct<InstanceExecControl>(instanceExecControlFields);
