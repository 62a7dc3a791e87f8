interface Snapshot {
  readonly name: string;
  readonly createdAt: string;
}

interface Comparison {
  /** Leaves out snapshots that are older than the newest that both sides have. */
  readonly excludeOlder: boolean;
  /** How exactly both sides know the times, in milliseconds. */
  readonly resolutionMs: number;
}

/**
 * Decides which snapshots a refresh copies and deletes. Two are the same when they have the same name and time.
 *
 * @returns `missing` of the source, and `extra` ones of the target.
 */
export function compareSnapshots<S extends Snapshot, T extends Snapshot>(
  source: readonly S[],
  target: readonly T[],
  { excludeOlder, resolutionMs }: Comparison,
): { readonly missing: readonly S[]; readonly extra: readonly T[] } {
  const timeOf = ({ createdAt }: Snapshot): number => Math.floor(Date.parse(createdAt) / resolutionMs);
  const sources = new Map(source.map((snapshot) => [snapshot.name, timeOf(snapshot)]));
  const targets = new Map(target.map((snapshot) => [snapshot.name, timeOf(snapshot)]));
  const isShared = ({ name }: Snapshot): boolean => sources.get(name) === targets.get(name);
  const newestShared = Math.max(...target.filter(isShared).map(timeOf), -Infinity);
  const isWanted = (snapshot: S): boolean => targets.has(snapshot.name) || !excludeOlder || timeOf(snapshot) > newestShared;
  return {
    missing: source.filter((snapshot) => !isShared(snapshot) && isWanted(snapshot)),
    extra: target.filter((snapshot) => !isShared(snapshot)),
  };
}
