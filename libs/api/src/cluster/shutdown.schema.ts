import { flag, struct } from '../values/go-json.schema.js';
import type { ShutdownPost } from './shutdown.js';

export const ShutdownPostSchema = struct<ShutdownPost>({ power_off: flag });
