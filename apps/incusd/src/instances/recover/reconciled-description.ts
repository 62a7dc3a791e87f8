import { quote } from '@incus/api/values/go-text.js';
import type { BackedUpInstance, BackedUpSnapshot, ReadConfig } from '@incus/drivers/documents/backup-index.js';

/** A snapshot in the pool that the description of its instance lacks. */
export interface UnlistedSnapshot {
  readonly name: string;
  readonly createdAt: string;
  /** The `backup.yaml` inside of it: the instance as it was when the snapshot was taken. */
  readonly description: ReadConfig | undefined;
  /** Why its files could not be read. */
  readonly problem?: string;
}

/** What the pool has of an instance. */
export interface Place {
  readonly pool: string;
  readonly driver: string;
  readonly name: string;
  readonly type: string;
  readonly snapshots: readonly string[];
  readonly unlisted: readonly UnlistedSnapshot[];
}

export interface Reconciled {
  readonly config: ReadConfig;
  /** One sentence for the operator about each mismatch between the file and the pool, and how it was resolved. */
  readonly assumptions: readonly string[];
  /** The file names this instance and this pool. If not, it may be a copy of another instance's file. */
  readonly isOriginal: boolean;
}

/**
 * `backup.yaml` is written shortly after a change, and is copied along with its volume, so after a crash it may describe an earlier
 * state or another instance. The pool decides what exists and where; the file adds the configuration.
 */
export function reconcileDescription(own: ReadConfig | undefined, place: Place): Reconciled {
  const unlisted = place.unlisted.toSorted(byAge);
  const newest = own === undefined ? unlisted.findLast(({ description }) => description !== undefined) : undefined;
  const read = own ?? newest?.description ?? bare(place);
  const assumptions: string[] = [];
  if (newest !== undefined) assumptions.push(`backup.yaml is missing or empty. Using the one in snapshot ${quote(newest.name)}`);
  else if (own === undefined)
    assumptions.push('backup.yaml is missing or empty. Using the profile "default" and no other configuration; check it before the start');

  const isRenamed = read.container.name !== place.name;
  if (isRenamed) assumptions.push(`backup.yaml names instance ${quote(read.container.name)}. Assuming that it was renamed or copied`);
  const isMoved = read.pool !== undefined && (read.pool.name !== place.pool || read.pool.driver !== place.driver);
  if (isMoved)
    assumptions.push(`backup.yaml names pool ${quote(read.pool.name)} (${read.pool.driver}). Assuming that it was moved or copied`);

  const onDisk = new Set(place.snapshots);
  const listed = new Map(read.snapshots.map((snapshot) => [snapshot.name, snapshot]));
  for (const name of listed.keys())
    if (!onDisk.has(name)) assumptions.push(`Snapshot ${quote(name)} is not in the pool. Assuming that it was deleted or renamed`);
  const added = unlisted.filter(({ name }) => !listed.has(name));
  assumptions.push(...added.map(assumedOf));
  const snapshots = [...listed.values()].filter(({ name }) => onDisk.has(name));
  for (const one of added) {
    const next = snapshots.findIndex((snapshot) => byAge(snapshot, one) > 0);
    snapshots.splice(next < 0 ? snapshots.length : next, 0, snapshotOf(one, one.description?.container ?? read.container));
  }

  const container = { ...read.container, name: place.name };
  const config = { ...read, container, snapshots, pool: isMoved ? undefined : read.pool };
  return { config, assumptions, isOriginal: own !== undefined && !isRenamed && !isMoved };
}

type Dated = Pick<BackedUpSnapshot, 'createdAt'>;
const byAge = (a: Dated, b: Dated): number => Date.parse(a.createdAt ?? '') - Date.parse(b.createdAt ?? '');

function assumedOf({ name, description, problem }: UnlistedSnapshot): string {
  const source = description === undefined ? "the instance's configuration" : 'the configuration stored in it';
  const why = problem === undefined ? '' : ` (${problem})`;
  return `Snapshot ${quote(name)} is not in backup.yaml. Adding it with ${source} and no expiry${why}`;
}

function snapshotOf({ name, createdAt }: UnlistedSnapshot, instance: BackedUpInstance): BackedUpSnapshot {
  const { description, config, devices, expandedDevices, profiles } = instance;
  return { name, createdAt, expiresAt: undefined, stateful: false, description, config, devices, expandedDevices, profiles };
}

const bare = ({ name, type }: Place): ReadConfig => ({
  container: {
    ...{ name, type, architecture: '', ephemeral: false, stateful: false, description: '', profiles: ['default'] },
    ...{ config: {}, devices: {}, expandedDevices: {}, createdAt: undefined, lastUsedAt: undefined },
  },
  snapshots: [],
  volume: undefined,
  volumeSnapshots: new Map(),
  pool: undefined,
});
