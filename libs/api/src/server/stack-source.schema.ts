import { z } from 'zod';
import { flag, list, struct, structOrNull, text, textMap, texts, uint32 } from '../values/go-json.schema.js';
import { type JobPath, STACK_FILE_KINDS, type StackComposeFile, type StackFile, type StackSource } from './stack-source.js';

const file = struct<StackFile>({
  path: text,
  kind: z.enum(STACK_FILE_KINDS),
  mode: uint32,
  uid: uint32,
  gid: uint32,
  content: z
    .base64()
    .nullish()
    .transform((value) => value ?? null),
});

export const stackSourceOrNull = structOrNull<StackSource>({
  compose: list(struct<StackComposeFile>({ name: text, text })),
  files: list(file),
  directory: text,
  home: text,
  on_server: flag,
  variables: textMap,
  profiles: texts,
  environment_files: texts,
  job_paths: z
    .array(struct<JobPath>({ service: text, source: text, backup: text }))
    .nullish()
    .transform((paths) => paths ?? undefined),
});
