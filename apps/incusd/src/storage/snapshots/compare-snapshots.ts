import type { StoredSnapshot } from './snapshot-kind.js';

interface Snapshot {
  readonly name: string;
  readonly createdAt: string;
}

interface Comparison {
  /** Leaves out snapshots that are older than the newest that both sides have. */
  readonly excludeOlder: boolean;
}

export interface SnapshotDifference<S extends Snapshot = Snapshot> {
  /** The source's snapshots that the target lacks. */
  readonly missing: readonly S[];
  /** The target's snapshots that the source lacks. */
  readonly extra: readonly StoredSnapshot[];
}

/** For a refresh that leaves the snapshots alone. */
export const NO_DIFFERENCE: SnapshotDifference<never> = { missing: [], extra: [] };

/** Stock servers and older releases send the times of instance snapshots in whole seconds. */
const isSameTime = (a: number, b: number): boolean => a === b || a === b - (b % 1000) || b === a - (a % 1000);

/** The time of a snapshot that is taken now. It is never a whole second, which would match every other time in that second. */
export const snapshotTime = (nowMs: number): string => new Date(nowMs % 1000 === 0 ? nowMs + 1 : nowMs).toISOString();

/** Decides which snapshots a refresh copies and deletes. Two are the same when they have the same name and time. */
export function compareSnapshots<S extends Snapshot>(
  source: readonly S[],
  target: readonly StoredSnapshot[],
  { excludeOlder }: Comparison,
): SnapshotDifference<S> {
  const timeOf = ({ createdAt }: Snapshot): number => Date.parse(createdAt);
  const sources = new Map(source.map((snapshot) => [snapshot.name, timeOf(snapshot)]));
  const targets = new Map(target.map((snapshot) => [snapshot.name, timeOf(snapshot)]));
  const isShared = ({ name }: Snapshot): boolean => isSameTime(sources.get(name) ?? NaN, targets.get(name) ?? NaN);
  const newestShared = Math.max(...target.filter(isShared).map(timeOf), -Infinity);
  const isWanted = (snapshot: S): boolean => targets.has(snapshot.name) || !excludeOlder || timeOf(snapshot) > newestShared;
  return {
    missing: source.filter((snapshot) => !isShared(snapshot) && isWanted(snapshot)),
    extra: target.filter((snapshot) => !isShared(snapshot)),
  };
}
