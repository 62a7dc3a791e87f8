import { availableParallelism } from 'node:os';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { REMOTE_DRIVERS } from '@incus/api/storage/storage-pool.js';
import { atOnce } from '@incus/base/at-once.js';
import { Fault, messageOf } from '@incus/base/fault.js';
import type { SourceDatabase } from '@incus/db/takeover/source-database.js';
import { run, TRANSFER } from '@incus/drivers/host/programs/process.js';
import type { PoolSpec, SnapshotRef, VolumeRef } from '@incus/drivers/storage/contract/specs.js';
import type { StorageDriver } from '@incus/drivers/storage/driver.js';
import { snapshotPath, volumePath } from '@incus/drivers/storage/layout/volume-layout.js';
import { diskName } from '@incus/incusd-app/storage/core/volume-names.js';
import { change, type Finding, obstacle } from '@incus/db/takeover/finding.js';
import {
  cephPools,
  type IdMapRow,
  snapshotsWithIdMaps,
  unshiftedPatch,
  volumesWithIdMaps,
  zfsPools,
} from '@incus/db/takeover/source-volumes.js';

/** A tree whose files belong to ids of the host, because the source had no idmapped mounts. */
export interface ShiftedTree {
  readonly path: string;
  /** As `incus-sidecar shift` takes them. None: an RBD snapshot that is only taken again. */
  readonly ranges: readonly string[];
  /** A snapshot, which is read-only. */
  readonly snapshot?: SnapshotRef & { readonly pool: string };
  /** In a remote pool: the volume, which this member has to hold. */
  readonly remote?: VolumeRef & { readonly pool: string };
  /** The source's row that has its id map. */
  readonly row?: IdMapRow;
  /** The source will not shift it again: it only does that to volumes in use, and would fail at a file that we could not change. */
  readonly isLeftAlone?: boolean;
}

export type UsablePools = (pool: string) => { readonly driver: StorageDriver; readonly spec: PoolSpec };

/** Makes the restored source shift the files again, except in trees that it leaves alone: see {@link shiftBack}. */
export const unshiftedSql = (nodeId: number, trees: readonly ShiftedTree[]): string =>
  unshiftedPatch(
    nodeId,
    trees.flatMap(({ row, isLeftAlone }) => (isLeftAlone === true && row !== undefined ? [row] : [])),
  );

/** A range of ids in the form that LXD and Incus store. */
interface StoredRange {
  readonly Isuid: boolean;
  readonly Isgid: boolean;
  readonly Hostid: number;
  readonly Nsid: number;
  readonly Maprange: number;
}

/** The shifted trees of volumes and their snapshots. @param pools The directory in which the pools are mounted. */
export function shiftedTrees(source: SourceDatabase, nodeId: number, pools: string): ShiftedTree[] {
  return volumesWithIdMaps(source, nodeId).flatMap((volume) => {
    const spec = { name: volume.pool, driver: volume.driver, config: {}, path: join(pools, volume.pool) };
    const type = volume.type === 0 ? 'container' : 'custom';
    const ref = { type, diskName: diskName({ ...volume, type }) } as const;
    const snapshots = snapshotsWithIdMaps(source, type, volume.id).map(({ id, name, idmap }) => {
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
    // The source copies RBD snapshots as differences, which needs them in their order. So those after a changed one are taken again, too.
    const first = volume.driver === 'ceph' ? snapshots.findIndex(hasRanges) : -1;
    const trees = [
      ...[{ path: volumePath(spec, ref), ranges: rangesOf(volume.idmap), row }].filter(hasRanges),
      ...(first < 0 ? snapshots.filter(hasRanges) : snapshots.slice(first)),
    ];
    return REMOTE_DRIVERS.includes(volume.driver) ? trees.map((tree) => ({ ...tree, remote: { ...ref, pool: volume.pool } })) : trees;
  });
}

const hasRanges = ({ ranges }: ShiftedTree): boolean => ranges.length > 0;

function rangesOf(idmap: string | null): string[] {
  const stored = JSON.parse(idmap || '[]') as StoredRange[] | null;
  return (stored ?? []).map(
    ({ Isuid, Isgid, Hostid, Nsid, Maprange }) => `${Isuid ? (Isgid ? 'b' : 'u') : 'g'}:${Hostid}:${Nsid}:${Maprange}`,
  );
}

/** Snapshots of ZFS never change: see `ZfsTrees.rewrite`. */
export function clonedSnapshots(trees: readonly ShiftedTree[], source: SourceDatabase): Finding[] {
  return zfsPools(source).flatMap(({ name }) => {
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

/** Snapshots in Ceph cannot be changed. Those of RBD are taken again: see `RbdImages.rewrite`. */
export function shiftedInCeph(trees: readonly ShiftedTree[], source: SourceDatabase): Finding[] {
  return cephPools(source).flatMap(({ name, driver }) => {
    const pool = `storage pool "${name}"`;
    const names = trees.flatMap(({ snapshot }) => (snapshot?.pool === name ? [`${snapshot.diskName}/${snapshot.snapshot}`] : []));
    if (driver === 'cephfs')
      return names.map((one) =>
        obstacle(
          `snapshot "${one}" in ${pool}`,
          'has shifted owners, which CephFS cannot change',
          'Copy it to a new volume if you need it, and delete it',
        ),
      );
    if (names.length === 0) return [];
    const what = `has snapshots with shifted owners: ${names.length} will be taken again`;
    return [change(pool, what, 'Each is read in full while the instances are stopped. Delete the snapshots that you do not need')];
  });
}

const LANES = Math.max(2, availableParallelism());

/** @returns The files that could not be changed, with the reasons; undefined: there are none. */
async function runShift(sidecar: string, args: readonly string[]): Promise<string | undefined> {
  const { exitCode, stderr } = await run([sidecar, 'shift', ...args], TRANSFER);
  if (exitCode === 0) return undefined;
  return stderr.trim().replaceAll('\n', '; ') || `"incus-sidecar shift ${args.join(' ')}" ended with status ${exitCode}`;
}

/**
 * Finds files in mounted trees whose owners cannot change. Changes nothing. It also warms the inode cache, which shortens the later
 * downtime.
 */
export async function ownerFindings(trees: readonly ShiftedTree[], sidecar: string): Promise<Finding[]> {
  const found: Finding[] = [];
  await atOnce(trees, LANES, async ({ path, ranges, snapshot, remote }) => {
    // The source keeps no remote snapshot mounted. On CephFS the path is a link.
    if (remote !== undefined && snapshot !== undefined) return;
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
 * Restores the old owners in trees that the source will not shift. The source assumes that a snapshot of a custom volume is shifted as the
 * volume is. Safe to repeat.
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

/** Trees with the same key take turns. Two clones fail if both create the dataset above them, and RBD writes a snapshot through its volume. */
const queueOf = (tree: ShiftedTree, usable: UsablePools): string =>
  isCloned(tree, usable) ? 'clones' : tree.remote === undefined ? tree.path : JSON.stringify(tree.remote);

/**
 * Takes a remote volume, which finishes an interrupted change of it. The source cannot do that, and must not start before.
 * @returns false when the volume was deleted @throws Fault when it cannot be taken
 */
async function isSettled({ remote }: ShiftedTree, usable: UsablePools): Promise<boolean> {
  if (remote === undefined) return true;
  const { driver, spec } = usable(remote.pool);
  return driver.volumes.exists(spec, remote);
}

/** Continues after a failure. @param partOf The subdirectory of a tree that changes. @returns The errors, by tree. */
async function shiftAll(
  trees: readonly ShiftedTree[],
  sidecar: string,
  usable: UsablePools,
  partOf: (tree: ShiftedTree) => string = () => '',
): Promise<ReadonlyMap<ShiftedTree, string>> {
  const failures = new Map<ShiftedTree, string>();
  const shiftOne = async (tree: ShiftedTree): Promise<void> => {
    const { path, ranges, snapshot, remote } = tree;
    // Does not throw: the driver has to make a snapshot read-only again.
    const shift = async (directory: string): Promise<void> => {
      const problem = ranges.length === 0 ? undefined : await runShift(sidecar, [join(directory, partOf(tree)), ...ranges]);
      if (problem !== undefined) failures.set(tree, problem);
    };
    if (!existsSync(path)) return;
    if (remote !== undefined) await usable(remote.pool).driver.volumes.activate(usable(remote.pool).spec, remote);
    if (snapshot === undefined) return shift(path);
    const { driver, spec } = usable(snapshot.pool);
    await driver.snapshots.rewrite(spec, snapshot, shift);
  };
  const queues = new Map<string, ShiftedTree[]>();
  for (const tree of trees) queues.set(queueOf(tree, usable), [...(queues.get(queueOf(tree, usable)) ?? []), tree]);
  await atOnce([...queues.values()], LANES, async (queue) => {
    for (const tree of queue) {
      if (!(await isSettled(tree, usable))) continue;
      await shiftOne(tree).catch(async (error: unknown) => {
        failures.set(tree, `Cannot change the owners in "${tree.path}": ${messageOf(error)}`);
        await isSettled(tree, usable);
      });
    }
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
