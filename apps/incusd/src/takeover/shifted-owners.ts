import { availableParallelism } from 'node:os';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { atOnce } from '@incus/base/at-once.js';
import { Fault, messageOf } from '@incus/base/fault.js';
import type { SourceDatabase } from '@incus/db/takeover/source-database.js';
import { run } from '@incus/drivers/host/process.js';
import type { PoolSpec, SnapshotRef, StorageDriver } from '@incus/drivers/storage/driver.js';
import { snapshotPath, volumePath } from '@incus/drivers/storage/volume-layout.js';
import { diskName } from '../storage/volume-names.js';
import { change, type Finding, obstacle } from './finding.js';

/** A tree whose files belong to ids of the host, because the source had no idmapped mounts. */
export interface ShiftedTree {
  readonly path: string;
  /** As `incus-sidecar shift` takes them. */
  readonly ranges: readonly string[];
  /** A snapshot, which is read-only. */
  readonly snapshot?: SnapshotRef & { readonly pool: string };
  /** The row of the source that has its map. */
  readonly row?: { readonly of: 'instance' | 'snapshot' | 'volume'; readonly id: number };
  /** The source will not shift it again: it only does that to volumes in use, and would fail at a file that we could not change. */
  readonly isLeftAlone?: boolean;
}

export type UsablePools = (pool: string) => { readonly driver: StorageDriver; readonly spec: PoolSpec };

/** Snapshots of ZFS, which come back as they were: see `ZfsTrees.rewrite`. */
const onZfs = (volume: string): string => `(SELECT 1 FROM storage_pools p WHERE p.id = ${volume}.storage_pool_id AND p.driver = 'zfs')`;

/**
 * What the source's database has to say when it comes back: it then gives the files their owners again by itself. Trees that it
 * leaves alone are as they were: see {@link shiftBack}.
 * Only for this member: the others may be back already, and would shift their files twice.
 */
export const unshiftedSql = (nodeId: number, trees: readonly ShiftedTree[]): string => `
  UPDATE instances_config SET value = '[]' WHERE key = 'volatile.last_state.idmap'
    AND instance_id IN (SELECT id FROM instances WHERE node_id = ${nodeId} AND id NOT IN (${leftAlone(trees, 'instance')}));
  UPDATE instances_snapshots_config SET value = '[]' WHERE key = 'volatile.last_state.idmap' AND instance_snapshot_id IN (
    SELECT s.id FROM instances_snapshots s JOIN instances i ON i.id = s.instance_id
    JOIN storage_volumes v ON v.name = i.name AND v.project_id = i.project_id AND v.type = i.type * 3
    WHERE i.node_id = ${nodeId} AND NOT EXISTS ${onZfs('v')} AND s.id NOT IN (${leftAlone(trees, 'snapshot')}));
  UPDATE storage_volumes_config SET value = '[]' WHERE key = 'volatile.idmap.last'
    AND storage_volume_id IN (SELECT id FROM storage_volumes WHERE node_id = ${nodeId} AND id NOT IN (${leftAlone(trees, 'volume')}));
`;

const leftAlone = (trees: readonly ShiftedTree[], of: string): string =>
  trees.flatMap(({ row, isLeftAlone }) => (isLeftAlone === true && row?.of === of ? [row.id] : [])).join();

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
  readonly instanceId: number | null;
  readonly idmap: string | null;
}

const VOLUMES = `SELECT v.id, s.name AS pool, s.driver, p.name AS project, v.name, v.type,
    (SELECT id FROM instances i WHERE v.type = 0 AND i.name = v.name AND i.project_id = v.project_id) AS instanceId, CASE v.type
    WHEN 0 THEN (SELECT c.value FROM instances i JOIN instances_config c ON c.instance_id = i.id AND c.key = 'volatile.last_state.idmap'
      WHERE i.name = v.name AND i.project_id = v.project_id)
    ELSE (SELECT value FROM storage_volumes_config WHERE storage_volume_id = v.id AND key = 'volatile.idmap.last') END AS idmap
  FROM storage_volumes v JOIN storage_pools s ON s.id = v.storage_pool_id JOIN projects p ON p.id = v.project_id
  WHERE v.type IN (0, 2) AND (v.node_id = ? OR v.node_id IS NULL)`;

/** Of a snapshot, by the map of its time. */
const SNAPSHOTS = {
  container: `SELECT s.id, s.name, c.value AS idmap FROM instances_snapshots s JOIN instances i ON i.id = s.instance_id
    JOIN storage_volumes v ON v.name = i.name AND v.project_id = i.project_id AND v.id = ?
    LEFT JOIN instances_snapshots_config c ON c.instance_snapshot_id = s.id AND c.key = 'volatile.last_state.idmap'`,
  custom: `SELECT s.id, s.name, c.value AS idmap FROM storage_volumes_snapshots s
    LEFT JOIN storage_volumes_snapshots_config c ON c.storage_volume_snapshot_id = s.id AND c.key = 'volatile.idmap.last'
    WHERE s.storage_volume_id = ?`,
};

/** Of volumes and their snapshots. @param pools Where the pools are mounted. */
export function shiftedTrees(source: SourceDatabase, nodeId: number, pools: string): ShiftedTree[] {
  return source.all<Volume>(VOLUMES, nodeId).flatMap((volume) => {
    const spec = { name: volume.pool, driver: volume.driver, config: {}, path: join(pools, volume.pool) };
    const type = volume.type === 0 ? 'container' : 'custom';
    const ref = { type, diskName: diskName({ ...volume, type }) } as const;
    const snapshots = source.all<Pick<Volume, 'id' | 'name' | 'idmap'>>(SNAPSHOTS[type], volume.id).map(({ id, name, idmap }) => {
      const snapshot = { ...ref, snapshot: name };
      return {
        path: snapshotPath(spec, snapshot),
        ranges: rangesOf(idmap ?? volume.idmap),
        snapshot: { ...snapshot, pool: volume.pool },
        ...(type === 'container' ? { row: { of: 'snapshot', id } as const } : {}),
        isLeftAlone: type === 'custom' && idmap !== null && volume.driver !== 'zfs',
      };
    });
    const row =
      volume.instanceId === null ? ({ of: 'volume', id: volume.id } as const) : ({ of: 'instance', id: volume.instanceId } as const);
    const trees = [{ path: volumePath(spec, ref), ranges: rangesOf(volume.idmap), row }, ...snapshots];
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

const LANES = Math.max(2, availableParallelism());

/** @returns The files that could not be changed, with the reasons; undefined: there are none. */
async function runShift(sidecar: string, args: readonly string[]): Promise<string | undefined> {
  const { exitCode, stderr } = await run([sidecar, 'shift', ...args], { timeoutMs: 3_600_000 });
  if (exitCode === 0) return undefined;
  return stderr.trim().replaceAll('\n', '; ') || `"incus-sidecar shift ${args.join(' ')}" ended with status ${exitCode}`;
}

/**
 * Files whose owners cannot change, in the trees that are mounted. Changes nothing. What the disk has about the files is then in memory
 * when their owners change, and instances are away.
 */
export async function ownerFindings(trees: readonly ShiftedTree[], sidecar: string): Promise<Finding[]> {
  const found: Finding[] = [];
  await atOnce(trees, LANES, async ({ path, ranges, snapshot }) => {
    const problem = existsSync(path) ? await runShift(sidecar, ['--check', path, ...ranges]) : undefined;
    if (problem === undefined) return;
    const advice = `Run "chattr -i -a" on these files${snapshot === undefined ? ', and set the flags again afterwards' : ', or delete the snapshot'}`;
    found.push(obstacle('files with shifted owners', problem, advice));
  });
  return found;
}

/** Gives all files the owners that their instances see. Safe to repeat. @throws Fault `internal`: names the files that keep theirs */
export async function unshift(trees: readonly ShiftedTree[], sidecar: string, usable: UsablePools): Promise<void> {
  const failures = await shiftAll(trees, sidecar, usable);
  if (failures.size > 0) throw new Fault('internal', [...failures.values()].join('; '));
}

/**
 * Completes an {@link unshift} that was interrupted or has failed. Safe to repeat.
 * @returns The trees. Those with a file that cannot be changed are now left alone by the source, and wait for {@link shiftBack}.
 */
export async function completeUnshift(trees: readonly ShiftedTree[], sidecar: string, usable: UsablePools): Promise<ShiftedTree[]> {
  // The source gets the originals of clones.
  const changed = trees.filter((tree) => !isCloned(tree, usable));
  const failures = await shiftAll(changed, sidecar, usable);
  return trees.map((tree) => (failures.has(tree) ? { ...tree, isLeftAlone: true } : tree));
}

/**
 * Trees that the source leaves alone get the owners back that they had. It takes a restored snapshot of a custom volume for shifted, as
 * the volume is. Safe to repeat.
 * @returns A line for each tree with files that keep the wrong owners.
 */
export async function shiftBack(trees: readonly ShiftedTree[], sidecar: string, usable: UsablePools): Promise<string[]> {
  const back = trees.filter(({ isLeftAlone }) => isLeftAlone === true).map((tree) => ({ ...tree, ranges: reversed(tree.ranges) }));
  // The other files of a container belong to the host.
  const shiftedPart = ({ row }: ShiftedTree): string => (row === undefined || row.of === 'volume' ? '' : 'rootfs');
  const failures = await shiftAll(back, sidecar, usable, shiftedPart);
  return [...failures].map(
    ([{ path, ranges }, problem]) => `Could not restore all owners in "${path}" (KIND:FROM:TO:COUNT ${ranges.join(' ')}): ${problem}`,
  );
}

const isCloned = ({ snapshot }: ShiftedTree, usable: UsablePools): boolean =>
  snapshot !== undefined && usable(snapshot.pool).spec.driver === 'zfs';

/** Goes on after a failure. @param partOf The folder in a tree that changes. @returns The reasons, by tree. */
async function shiftAll(
  trees: readonly ShiftedTree[],
  sidecar: string,
  usable: UsablePools,
  partOf: (tree: ShiftedTree) => string = () => '',
): Promise<ReadonlyMap<ShiftedTree, string>> {
  const failures = new Map<ShiftedTree, string>();
  const shiftOne = async (tree: ShiftedTree): Promise<void> => {
    const { path, ranges, snapshot } = tree;
    // Does not throw: the driver has to make a snapshot read-only again.
    const shift = async (directory: string): Promise<void> => {
      const problem = await runShift(sidecar, [join(directory, partOf(tree)), ...ranges]);
      if (problem !== undefined) failures.set(tree, problem);
    };
    if (!existsSync(path)) return;
    if (snapshot === undefined) return shift(path);
    const { driver, spec } = usable(snapshot.pool);
    await driver.rewriteSnapshot(spec, snapshot, shift);
  };
  // Clones take turns: two of them fail if both create the dataset above them.
  const queues = [trees.filter((tree) => isCloned(tree, usable)), ...trees.filter((tree) => !isCloned(tree, usable)).map((tree) => [tree])];
  await atOnce(queues, LANES, async (queue) => {
    for (const tree of queue)
      await shiftOne(tree).catch((error: unknown) => failures.set(tree, `Cannot change the owners in "${tree.path}": ${messageOf(error)}`));
  });
  return failures;
}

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
