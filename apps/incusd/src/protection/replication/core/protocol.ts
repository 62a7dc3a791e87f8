import { z } from 'zod';

/**
 * The messages that update a copy, on one websocket between two members. The sender greets, then gives one command after the other. The
 * receiver answers each, or sends its error and closes. A command with data is answered before and after the data.
 */

const id = z.number().int();

export const GreetingSchema = z.object({
  instance: id,
  sender: id,
  /** `rescue`: a member that was lost sends its newer data to the instance's member, which keeps it as a snapshot. */
  purpose: z.enum(['copy', 'rescue']),
  /** Of the state that is sent. */
  mark: z.string().regex(/^m[0-9a-f]+$/),
  volumes: z.array(id),
});
export type Greeting = z.infer<typeof GreetingSchema>;

/** What the receiver has of one volume. */
export interface Held {
  readonly volume: number;
  /** The mark of its complete copy, or of the copy that a failover took. */
  readonly mark: string;
  /** Whether it has any state of the volume. */
  readonly hasBase: boolean;
  readonly snapshots: readonly number[];
  /** The streams that its pool can receive, and the ID of the tree with that mark. */
  readonly format?: string | undefined;
  readonly streamId?: string | undefined;
}

/** What a new tree starts as: nothing, the state with the receiver's mark, or a different one. */
export type Base = 'none' | 'mark' | 'other';

/** A volume, or one of its snapshots. */
const part = { volume: id, snapshot: id.optional() };

export const CommandSchema = z.discriminatedUnion('do', [
  z.object({ do: z.literal('prepare'), ...part, diskBytes: id.optional() }),
  z.object({ do: z.literal('files'), ...part, isLive: z.boolean(), settledMs: z.number().optional(), replacedAtMs: z.number() }),
  z.object({ do: z.literal('disk'), ...part, bytes: id, mode: z.enum(['data', 'changed', 'compare']) }),
  z.object({ do: z.literal('stream'), volume: id, id: z.string(), hasBase: z.boolean() }),
  z.object({ do: z.literal('keep'), volume: id, snapshot: id }),
  // `keys` are those of the root disk at that instant.
  z.object({
    do: z.literal('commit'),
    takenAt: z.string(),
    sentBytes: id,
    durationMs: id,
    keys: z.record(z.string(), z.string()).optional(),
  }),
]);
export type Command = z.infer<typeof CommandSchema>;
export type CommandOf<Name extends Command['do']> = Extract<Command, { readonly do: Name }>;

export interface Answer {
  /** To the greeting. */
  readonly held?: readonly Held[];
  /** To `prepare`. */
  readonly base?: Base;
  /** To `files`. */
  readonly doubtedFromMs?: number | undefined;
  readonly byChecksum?: boolean;
}
