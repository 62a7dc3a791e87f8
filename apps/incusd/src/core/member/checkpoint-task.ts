import { z } from 'zod';

/** The part of a checkpoint or rollback that needs the files of the stack's member. See `MemberCheckpoints`. */
export const CheckpointTaskSchema = z.object({
  action: z.enum([
    'examine',
    'draft',
    'confirmGate',
    'freeze',
    'copy',
    'thaw',
    'release',
    'findUnwritten',
    'findLost',
    'checkRestore',
    'rescue',
    'restore',
    'remove',
  ]),
  /** The ID of the set. */
  set: z.number().int(),
  snapshot: z.string().regex(/^[\w-]+$/),
  instances: z.array(z.number()).readonly(),
  volumes: z.array(z.number()).readonly(),
  /** For `draft`: those of `volumes` that come back if the update fails. Absent: a failure is not rolled back. */
  restored: z.array(z.number()).readonly().optional(),
  paths: z.array(z.string().startsWith('/')).readonly(),
  sinceMs: z.number(),
});

export type CheckpointTask = z.infer<typeof CheckpointTaskSchema>;
