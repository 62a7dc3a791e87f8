import { availableParallelism } from 'node:os';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { atOnce } from '@incus/base/at-once.js';
import type { SourceDatabase } from '@incus/db/takeover/source-database.js';
import { run, runOk } from '@incus/drivers/host/process.js';
import type { PoolSpec, SnapshotRef, StorageDriver } from '@incus/drivers/storage/driver.js';
import { snapshotPath, volumePath } from '@incus/drivers/storage/volume-layout.js';
import { diskName } from '../storage/volume-names.js';
import { change, type Finding } from './finding.js';

/** A tree whose files belong to ids of the host, because the source had no idmapped mounts. */
export interface ShiftedTree {
  readonly path: string;
  /** As `incus-sidecar shift` takes them. */
  readonly ranges: readonly string[];
  /** A snapshot, which is read-only. */
  readonly snapshot?: SnapshotRef & { readonly pool: string };
  /** The source would not shift it again: it only does that to volumes in use. */
  readonly isLeftAlone?: boolean;
}

export type UsablePools = (pool: string) => { readonly driver: StorageDriver; readonly spec: PoolSpec };

/** Snapshots of ZFS, which come back as they were: see `ZfsTrees.rewrite`. */
const onZfs = (volume: string): string => `(SELECT 1 FROM storage_pools p WHERE p.id = ${volume}.storage_pool_id AND p.driver = 'zfs')`;

/**
 * What the source's database has to say when it comes back: it then gives the files their owners again by itself. Snapshots of custom
 * volumes are as they were: see {@link shiftBack}.
 * Only for this member: the others may be back already, and would shift their files twice.
 */
export const unshiftedSql = (nodeId: number): string => `
  UPDATE instances_config SET value = '[]' WHERE key = 'volatile.last_state.idmap'
    AND instance_id IN (SELECT id FROM instances WHERE node_id = ${nodeId});
  UPDATE instances_snapshots_config SET value = '[]' WHERE key = 'volatile.last_state.idmap' AND instance_snapshot_id IN (
    SELECT s.id FROM instances_snapshots s JOIN instances i ON i.id = s.instance_id
    JOIN storage_volumes v ON v.name = i.name AND v.project_id = i.project_id AND v.type = i.type * 3
    WHERE i.node_id = ${nodeId} AND NOT EXISTS ${onZfs('v')});
  UPDATE storage_volumes_config SET value = '[]' WHERE key = 'volatile.idmap.last'
    AND storage_volume_id IN (SELECT id FROM storage_volumes WHERE node_id = ${nodeId});
`;

/** A range of ids in the form that LXD and Incus store. */
interface StoredRange {
  readonly Isuid: boolean;
  readonly Isgid: boolean;
  readonly Hostid: number;
  readonly Nsid: number;
  readonly Maprange: number;
}

interface Volume {
  readonly id: number;
  readonly pool: string;
  readonly driver: string;
  readonly project: string;
  readonly name: string;
  readonly type: number;
  readonly idmap: string | null;
}

const VOLUMES = `SELECT v.id, s.name AS pool, s.driver, p.name AS project, v.name, v.type, CASE v.type
    WHEN 0 THEN (SELECT c.value FROM instances i JOIN instances_config c ON c.instance_id = i.id AND c.key = 'volatile.last_state.idmap'
      WHERE i.name = v.name AND i.project_id = v.project_id)
    ELSE (SELECT value FROM storage_volumes_config WHERE storage_volume_id = v.id AND key = 'volatile.idmap.last') END AS idmap
  FROM storage_volumes v JOIN storage_pools s ON s.id = v.storage_pool_id JOIN projects p ON p.id = v.project_id
  WHERE v.type IN (0, 2) AND (v.node_id = ? OR v.node_id IS NULL)`;

/** Of a snapshot, by the map of its time. */
const SNAPSHOTS = {
  container: `SELECT s.name, c.value AS idmap FROM instances_snapshots s JOIN instances i ON i.id = s.instance_id
    JOIN storage_volumes v ON v.name = i.name AND v.project_id = i.project_id AND v.id = ?
    LEFT JOIN instances_snapshots_config c ON c.instance_snapshot_id = s.id AND c.key = 'volatile.last_state.idmap'`,
  custom: `SELECT s.name, c.value AS idmap FROM storage_volumes_snapshots s
    LEFT JOIN storage_volumes_snapshots_config c ON c.storage_volume_snapshot_id = s.id AND c.key = 'volatile.idmap.last'
    WHERE s.storage_volume_id = ?`,
};

/** Of volumes and their snapshots. @param pools Where the pools are mounted. */
export function shiftedTrees(source: SourceDatabase, nodeId: number, pools: string): ShiftedTree[] {
  return source.all<Volume>(VOLUMES, nodeId).flatMap((volume) => {
    const spec = { name: volume.pool, driver: volume.driver, config: {}, path: join(pools, volume.pool) };
    const type = volume.type === 0 ? 'container' : 'custom';
    const ref = { type, diskName: diskName({ ...volume, type }) } as const;
    const snapshots = source.all<{ name: string; idmap: string | null }>(SNAPSHOTS[type], volume.id).map(({ name, idmap }) => {
      const snapshot = { ...ref, snapshot: name };
      return {
        path: snapshotPath(spec, snapshot),
        ranges: rangesOf(idmap ?? volume.idmap),
        snapshot: { ...snapshot, pool: volume.pool },
        isLeftAlone: type === 'custom' && idmap !== null && volume.driver !== 'zfs',
      };
    });
    const trees = [{ path: volumePath(spec, ref), ranges: rangesOf(volume.idmap) }, ...snapshots];
    return trees.filter(({ ranges }) => ranges.length > 0);
  });
}

function rangesOf(idmap: string | null): string[] {
  const stored = JSON.parse(idmap || '[]') as StoredRange[] | null;
  return (stored ?? []).map(
    ({ Isuid, Isgid, Hostid, Nsid, Maprange }) => `${Isuid ? (Isgid ? 'b' : 'u') : 'g'}:${Hostid}:${Nsid}:${Maprange}`,
  );
}

/** Snapshots of ZFS never change: see `ZfsTrees.rewrite`. */
export function clonedSnapshots(trees: readonly ShiftedTree[], source: SourceDatabase): Finding[] {
  return source.all<{ name: string }>("SELECT name FROM storage_pools WHERE driver = 'zfs'").flatMap(({ name }) => {
    const count = trees.filter(({ snapshot }) => snapshot?.pool === name).length;
    if (count === 0) return [];
    const snapshots = count === 1 ? '1 snapshot' : `${count} snapshots`;
    const what = `has ${snapshots} with shifted owners. Each is replaced by a clone with new owners, and the original stays as "@kept-NAME"`;
    return [
      change(
        `storage pool "${name}"`,
        what,
        'Clones take extra space and are not sent incrementally. Delete the snapshots that you do not need',
      ),
    ];
  });
}

/** Gives all files the owners that their instances see. Safe to repeat. */
export function unshift(trees: readonly ShiftedTree[], sidecar: string, usable: UsablePools): Promise<void> {
  // These take turns: two clones fail if both create the dataset above them.
  const isCloned = ({ snapshot }: ShiftedTree): boolean => snapshot !== undefined && usable(snapshot.pool).spec.driver === 'zfs';
  const queues = [trees.filter(isCloned), ...trees.filter((tree) => !isCloned(tree)).map((tree) => [tree])];
  return atOnce(queues, Math.max(2, availableParallelism()), async (queue) => {
    for (const tree of queue) await unshiftOne(tree, sidecar, usable);
  });
}

/** Maps root to root: all owners stay. */
const SAME_OWNERS = 'b:0:0:1';

/** Looks at all files and changes none: what the disk has about them is in memory when their owners change, and instances are away. */
export const lookAtOwners = (trees: readonly ShiftedTree[], sidecar: string): Promise<void> =>
  atOnce(trees, Math.max(2, availableParallelism()), async ({ path }) => {
    // Files come and go below a running instance. What was missed is read later.
    if (existsSync(path)) await run([sidecar, 'shift', path, SAME_OWNERS], { timeoutMs: 3_600_000 });
  });

/**
 * Gives snapshots of custom volumes the owners back that they had, before the source gets them: it takes a restored one for shifted, as
 * the volume is. Safe to repeat.
 */
export const shiftBack = (trees: readonly ShiftedTree[], sidecar: string, usable: UsablePools): Promise<void> =>
  unshift(
    trees.filter(({ isLeftAlone }) => isLeftAlone === true).map((tree) => ({ ...tree, ranges: reversed(tree.ranges) })),
    sidecar,
    usable,
  );

/** Ids that are as high as those of the host belong to files that have been shifted back already. */
export function reversed(ranges: readonly string[]): string[] {
  const parsed = ranges.map((range) => {
    const [kind = '', ...numbers] = range.split(':');
    const [from = 0, to = 0, count = 0] = numbers.map(Number);
    return { kind, from, to, count };
  });
  const lowest = Math.min(...parsed.filter(({ from, to }) => from > to).map(({ from }) => from));
  return parsed.flatMap(({ kind, from, to, count }) => {
    const below = Math.min(count, lowest - to);
    return below > 0 ? [`${kind}:${to}:${from}:${below}`] : [];
  });
}

async function unshiftOne({ path, ranges, snapshot }: ShiftedTree, sidecar: string, usable: UsablePools): Promise<void> {
  if (!existsSync(path)) return;
  const shift = async (directory: string): Promise<void> =>
    void (await runOk([sidecar, 'shift', directory, ...ranges], { timeoutMs: 3_600_000 }));
  if (snapshot === undefined) return shift(path);
  const { driver, spec } = usable(snapshot.pool);
  await driver.rewriteSnapshot(spec, snapshot, shift);
}
