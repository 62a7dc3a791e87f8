import type { StoredSnapshot } from './snapshot-kind.js';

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

export interface SnapshotDifference<S extends Snapshot = Snapshot> {
  /** The source's snapshots that the target lacks. */
  readonly missing: readonly S[];
  /** The target's snapshots that the source lacks. */
  readonly extra: readonly StoredSnapshot[];
  /** Both have a snapshot in common. */
  readonly sharesSnapshot: boolean;
}

/** For a refresh that leaves the snapshots alone. */
export const NO_DIFFERENCE: SnapshotDifference<never> = { missing: [], extra: [], sharesSnapshot: false };

/** Decides which snapshots a refresh copies and deletes. Two are the same when they have the same name and time. */
export function compareSnapshots<S extends Snapshot>(
  source: readonly S[],
  target: readonly StoredSnapshot[],
  { excludeOlder, resolutionMs }: Comparison,
): SnapshotDifference<S> {
  const timeOf = ({ createdAt }: Snapshot): number => Math.floor(Date.parse(createdAt) / resolutionMs);
  const sources = new Map(source.map((snapshot) => [snapshot.name, timeOf(snapshot)]));
  const targets = new Map(target.map((snapshot) => [snapshot.name, timeOf(snapshot)]));
  const isShared = ({ name }: Snapshot): boolean => sources.get(name) === targets.get(name);
  const newestShared = Math.max(...target.filter(isShared).map(timeOf), -Infinity);
  const isWanted = (snapshot: S): boolean => targets.has(snapshot.name) || !excludeOlder || timeOf(snapshot) > newestShared;
  return {
    missing: source.filter((snapshot) => !isShared(snapshot) && isWanted(snapshot)),
    extra: target.filter((snapshot) => !isShared(snapshot)),
    sharesSnapshot: target.some(isShared),
  };
}
