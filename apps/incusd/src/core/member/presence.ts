import { randomBytes } from 'node:crypto';
import { z } from 'zod';
import { RELEASE } from '@incus/api/server/release.js';

/**
 * - `starting`: the member follows the log, but its API does not answer yet.
 * - `serving`
 * - `draining`: it still serves, and waits for its work to end because it is about to stop.
 * - `restarting`: only the daemon stops, and a new one is expected in a moment.
 * - `stopping`: the instances stop as well, and nobody expects the member back.
 */
export type MemberPhase = 'starting' | 'serving' | 'draining' | 'restarting' | 'stopping';

export interface StalledDisk {
  /** `system`, `pool`, `mount`, or a kind of a newer release. */
  readonly kind: string;
  /** The name of a pool, or a path. */
  readonly name: string;
}

/** What a member says about itself in its pings. */
export interface Presence {
  /** A {@link MemberPhase}, or a phase of a newer release. */
  readonly phase: string;
  readonly version: string;
  /** Differs for each process. */
  readonly boot: string;
  readonly stalled?: readonly StalledDisk[] | undefined;
  /** The members that it does not hear, by their IDs in the log. Absent if it does not say. */
  readonly misses?: readonly string[] | undefined;
}

const PresenceSchema = z.object({
  phase: z.string(),
  version: z.string(),
  boot: z.string(),
  stalled: z.array(z.object({ kind: z.string(), name: z.string() })).optional(),
  misses: z.array(z.string()).optional(),
}) satisfies z.ZodType<Presence>;

export const BOOT = randomBytes(4).toString('hex');

export const noteOf = (phase: MemberPhase, stalled: readonly StalledDisk[] = [], misses?: readonly string[]): string =>
  JSON.stringify({ phase, version: RELEASE, boot: BOOT, stalled: stalled.length > 0 ? stalled : undefined, misses } satisfies Presence);

/** Each request to another member looks at its note. */
const parsed = new Map<string, Presence | undefined>();
const PARSED_MAX = 256;

/** @returns Undefined without a note, and for one that this release cannot read. */
export function presenceIn(note: string | undefined): Presence | undefined {
  if (note === undefined) return undefined;
  if (parsed.size > PARSED_MAX) parsed.clear();
  if (!parsed.has(note)) parsed.set(note, parse(note));
  return parsed.get(note);
}

/** Its API does not answer now, but should in a moment. */
export const isPaused = (presence: Presence | undefined): boolean => presence?.phase === 'starting' || presence?.phase === 'restarting';

/** It has said that it is about to stop. */
export const isLeaving = (presence: Presence | undefined): boolean =>
  ['draining', 'restarting', 'stopping'].includes(presence?.phase ?? '');

export const hasStalledSystem = (presence: Presence | undefined): boolean =>
  presence?.stalled?.some(({ kind }) => kind === 'system') === true;

function parse(note: string): Presence | undefined {
  try {
    return PresenceSchema.parse(JSON.parse(note));
  } catch {
    return undefined;
  }
}
