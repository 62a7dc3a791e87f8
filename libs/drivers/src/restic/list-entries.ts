import { posix } from 'node:path';
import { z } from 'zod';
import { Fault } from '@incus/base/fault.js';
import { eachLine, type Restic } from './restic.js';
import { jsonOf } from './restic-complaints.js';
import { inTime } from './restic-snapshots.js';

const NodeSchema = z.object({ path: z.string(), name: z.string(), type: z.string(), size: z.number().default(0), mtime: z.string() });

export interface Listing {
  /** Of the path itself: `dir`, `file`, `symlink`, … */
  readonly type: string;
  readonly entries: readonly z.infer<typeof NodeSchema>[];
}

/** @param path Absolute, without `.` and `..`. Links on the way are not followed. @returns Undefined if the snapshot lacks the path. */
export async function listEntries(
  restic: Restic,
  snapshot: string,
  path: string,
  entriesMax: number,
  signal: AbortSignal,
): Promise<Listing | undefined> {
  let type: string | undefined;
  const entries: Listing['entries'][number][] = [];
  const enough = new Fault('internal', 'The listing is full');
  const output = eachLine((line) => {
    const node = NodeSchema.safeParse(jsonOf(line)).data;
    if (node?.path === path) type = node.type;
    else if (node !== undefined && posix.dirname(node.path) === path && entries.push(node) >= entriesMax) throw enough;
  });
  await inTime(restic, signal, (bounded) => restic.run(['ls', '--no-lock', '--json', snapshot, path], { signal: bounded, output })).catch(
    (error: unknown) => {
      if (error !== enough) throw error;
    },
  );
  return type === undefined ? undefined : { type, entries };
}
