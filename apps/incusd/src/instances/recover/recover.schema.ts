import { z } from 'zod';
import { configMap, text } from '@incus/api/values/go-json.schema.js';

/** What `incus admin recover` sends: pools to look at. Of those that the database knows only the name counts. */
export const RecoverPostSchema = z.object({
  pools: z
    .array(z.object({ name: text, driver: text, description: text, config: configMap }))
    .nullish()
    .transform((pools) => pools ?? []),
});

export type RecoverPost = z.infer<typeof RecoverPostSchema>;
export type RecoverPool = RecoverPost['pools'][number];
