import { z } from 'zod';
import { configMap, text } from '@incus/api/values/go-json.schema.js';

/** The pools that `incus admin recover` scans. For a pool that the database knows, only the name is used. */
export const RecoverPostSchema = z.object({
  pools: z
    .array(z.object({ name: text, driver: text, description: text, config: configMap }))
    .nullish()
    .transform((pools) => pools ?? []),
});

export type RecoverPost = z.infer<typeof RecoverPostSchema>;
export type RecoverPool = RecoverPost['pools'][number];
