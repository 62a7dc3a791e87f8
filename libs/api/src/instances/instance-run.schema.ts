import { flag, list, struct, structOrNull, text, uint32 } from '../values/go-json.schema.js';
import type { ReadyPost, RunCache, RunRequest } from './instance-run.js';

export const ReadyPostSchema = struct<ReadyPost>({ timeout: uint32 });
const runCache = struct<RunCache>({ name: text, path: text, pool: text, size: text });
export const runRequest = structOrNull<RunRequest>({ timeout: uint32, no_wait: flag, caches: list(runCache) });
