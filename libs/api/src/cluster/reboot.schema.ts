import { struct, texts } from '../values/go-json.schema.js';
import type { RebootPost } from './reboot.js';

export const RebootPostSchema = struct<RebootPost>({ members: texts });
