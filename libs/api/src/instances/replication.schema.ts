import { struct, text } from '../values/go-json.schema.js';
import type { FailoverPost } from './replication.js';

export const FailoverPostSchema = struct<FailoverPost>({ member: text });
