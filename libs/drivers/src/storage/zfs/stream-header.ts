import { z } from 'zod';
import { invalid } from '@incus/base/fault.js';

const HEADER = z.object({
  /** Oldest first. */
  snapshot_datasets: z
    .array(z.object({ name: z.string().regex(/^[^/@%,\0]+$/), guid: z.string() }))
    .nullish()
    .transform((snapshots) => snapshots ?? []),
  /** The volume has child datasets. Stock servers do not say. */
  x_children: z.boolean().optional(),
});

/** What the source of a migration sends before its streams, and the target of a refresh answers. */
export type StreamHeader = z.infer<typeof HEADER>;

/** @throws Fault `invalid` */
export function parseHeader(document: unknown): StreamHeader {
  const result = HEADER.safeParse(document);
  if (!result.success) throw invalid(`Invalid ZFS migration header: ${result.error.issues[0]?.message ?? ''}`);
  return result.data;
}

/**
 * The target's answer in a refresh: all snapshots of the source up to the newest common one that precedes the wanted ones. The source
 * sends those that follow.
 */
export function refreshAnswer(source: StreamHeader, target: StreamHeader, wanted: readonly string[]): StreamHeader {
  // A difference is received into a clone, which has no children.
  if (source.x_children === true || target.x_children === true) return { snapshot_datasets: [] };
  const all = source.snapshot_datasets;
  const firstWanted = all.findIndex(({ name }) => wanted.includes(name));
  const base = (firstWanted < 0 ? all : all.slice(0, firstWanted)).findLastIndex(({ name, guid }) =>
    target.snapshot_datasets.some((one) => one.name === name && one.guid === guid),
  );
  return { snapshot_datasets: all.slice(0, base + 1) };
}

/** The snapshots that the source sends after that answer, and the one that the first stream is the difference to. */
export function difference(
  source: StreamHeader,
  answer: StreamHeader,
): { readonly snapshots: string[]; readonly base: string | undefined } {
  const known = new Set(answer.snapshot_datasets.map(({ guid }) => guid));
  const all = source.snapshot_datasets;
  const first = all.findIndex(({ guid }) => !known.has(guid));
  return {
    snapshots: all.filter(({ guid }) => !known.has(guid)).map(({ name }) => name),
    base: all[(first < 0 ? all.length : first) - 1]?.name,
  };
}
