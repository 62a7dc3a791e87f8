import { type Shape, flag, integer, nullableConfigMap, struct, structOrNull, text, texts, uint32 } from '../values/go-json.schema.js';
import type { ApplicationExec, InstanceExecPost } from './instance-exec.js';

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
  x_application: structOrNull<ApplicationExec>({ user: text, entrypoint: flag }),
} satisfies Shape<InstanceExecPost>;

export const InstanceExecPostSchema = struct<InstanceExecPost>(instanceExecPostFields);
