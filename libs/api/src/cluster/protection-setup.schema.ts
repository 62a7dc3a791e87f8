import { flag, onlyFields, type Shape, struct, text, texts } from '../values/go-json.schema.js';
import type { ProtectionPost } from './protection-setup.js';

const fields = {
  action: text,
  instances: texts,
  stack: text,
  service: text,
  repository: text,
  schedule: text,
  no_backups: flag,
  no_replicas: flag,
  members: text,
  interval: text,
  address: text,
  ports: texts,
  from_file: flag,
} satisfies Shape<ProtectionPost>;

export const ProtectionPostSchema = onlyFields(Object.keys(fields), struct<ProtectionPost>(fields));
