import { dirname } from 'node:path';
import { conflict } from '@incus/base/fault.js';
import type { PoolSpec } from '../contract/specs.js';
import { commandLine } from '../trees/foreign-objects.js';
import type { ForeignObject } from '../trees/trees.js';
import { CONTENT_FOLDERS, disksOf, FOLDERS, STAGING } from '../layout/volume-layout.js';
import {
  type Dataset,
  datasetPart,
  DELETED,
  IMAGE_SNAPSHOT,
  KEPT_SNAPSHOT,
  labelPart,
  lines,
  listBelow,
  pathOf,
  REPLICA_SNAPSHOT,
  rootOf,
  SNAPSHOT,
  WITH_BOOKMARKS,
  zfs,
} from './datasets.js';

/** Tells the ZFS objects of the operator, and of programs such as sanoid, from ours. */

/** Temporary snapshots of this and of stock servers end in a random number or a UUID. */
const TEMPORARY = /^(copy|deleted|backup|migration|migration-send)-([0-9a-f]{16}|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12})$/;
export const isTemporary = (snapshot: string): boolean => TEMPORARY.test(labelPart(snapshot));

const partsOf = (pool: PoolSpec, name: string): string[] =>
  datasetPart(name)
    .slice(rootOf(pool).length + 1)
    .split('/');

const isStaged = (pool: PoolSpec, name: string): boolean => name.startsWith(`${rootOf(pool)}/${DELETED}/${STAGING.slice(1)}/`);

export function isOwnSnapshot(pool: PoolSpec, { name, clones }: Dataset): boolean {
  const [label, [folder, , staged = '']] = [labelPart(name), partsOf(pool, name)];
  // A stream may bring snapshots of any name.
  if (isStaged(pool, name) && staged.startsWith('receive-')) return true;
  if (label === IMAGE_SNAPSHOT) return folder === FOLDERS.image || folder === DELETED;
  if (label.startsWith(REPLICA_SNAPSHOT)) return true;
  return label.startsWith(SNAPSHOT) || isTemporary(name) || (label.startsWith(KEPT_SNAPSHOT) && clones.length > 0);
}

export const isForeignSnapshot = (pool: PoolSpec, one: Dataset): boolean =>
  one.name.includes('@') && !one.isDoomed && !isOwnSnapshot(pool, one);

/**
 * The objects of others that `zfs destroy -r` would take with a dataset, and the snapshots that others hold. The children of a delegated
 * dataset are its content. Clones are not listed: ZFS keeps their origin as long as they need it.
 *
 * @param listed The dataset with everything below it, bookmarks included.
 * @param since The transaction group of the snapshot that is restored. That one and older ones move to the new dataset.
 */
export function foreignIn(pool: PoolSpec, [tree, ...below]: readonly Dataset[], since = 0): Dataset[] {
  if (tree === undefined) return [];
  const ownsChildren = tree.isZoned || isStaged(pool, tree.name);
  return below.filter((one) => {
    if (one.name === datasetPart(one.name)) return !ownsChildren && dirname(one.name) === tree.name;
    if (one.txg <= since) return false;
    return one.isHeld || (datasetPart(one.name) === tree.name && (one.name.includes('#') || isForeignSnapshot(pool, one)));
  });
}

/**
 * @param found Some of `listed`.
 * @param removalOfSnapshots One command for all snapshots. Undefined: one for each run of them.
 */
export async function describeForeign(
  pool: PoolSpec,
  listed: readonly Dataset[],
  found: readonly Dataset[],
  removalOfSnapshots?: string,
): Promise<ForeignObject[]> {
  const objects = await holdsOn(found.filter(({ isHeld }) => isHeld));
  const isFound = new Set(found);
  const isListedSnapshot = (one: Dataset): boolean =>
    isFound.has(one) && isForeignSnapshot(pool, one) && (removalOfSnapshots !== undefined || datasetPart(one.name) === listed[0]?.name);
  for (const run of runsOf(listed, isListedSnapshot)) {
    const range = run.length === 1 ? (run[0]?.name ?? '') : `${run[0]?.name}%${labelPart(run.at(-1)?.name ?? '')}`;
    // With -d, a snapshot that has clones stays for them.
    const removal =
      removalOfSnapshots ?? commandLine('zfs', 'destroy', ...(run.some(({ clones }) => clones.length > 0) ? ['-d'] : []), range);
    for (const { name } of run) objects.push({ name: `ZFS snapshot "${name}"`, removal });
  }
  for (const { name } of found) if (!name.includes('@')) objects.push(foreignDataset(name));
  return objects;
}

/** Of a dataset, snapshot or bookmark. */
export function foreignDataset(name: string): ForeignObject {
  const kind = name.includes('#') ? 'bookmark' : name.includes('@') ? 'snapshot' : 'dataset';
  return { name: `ZFS ${kind} "${name}"`, removal: commandLine('zfs', 'destroy', ...(kind === 'dataset' ? ['-r'] : []), name) };
}

/** Snapshots of one dataset that follow each other, so that `FIRST%LAST` names them and no others. */
function runsOf(listed: readonly Dataset[], isWanted: (one: Dataset) => boolean): Dataset[][] {
  const runs: Dataset[][] = [];
  let previous: Dataset | undefined;
  for (const one of listed.filter(({ name }) => name.includes('@'))) {
    const continues = previous !== undefined && isWanted(previous) && datasetPart(previous.name) === datasetPart(one.name);
    if (isWanted(one) && !continues) runs.push([]);
    if (isWanted(one)) runs.at(-1)?.push(one);
    previous = one;
  }
  return runs;
}

/** Enough for one message, and for one command line. */
const HELD_MAX = 100;

async function holdsOn(snapshots: readonly Dataset[]): Promise<ForeignObject[]> {
  if (snapshots.length === 0) return [];
  return lines(await zfs('holds', '-H', ...snapshots.slice(0, HELD_MAX).map(({ name }) => name))).map((row) => {
    const [snapshot = '', tag = ''] = row.split('\t');
    return { name: `ZFS hold ${JSON.stringify(tag)} on "${snapshot}"`, removal: commandLine('zfs', 'release', tag, snapshot) };
  });
}

/** What a pool without volumes has: the directories of stock servers and ours, images, and what was kept for clones. */
function belongsToPool(pool: PoolSpec, { name, isZoned }: Dataset): boolean {
  const [folder = '', ...rest] = partsOf(pool, name);
  if (folder === '') return true;
  if (folder === DELETED) return rest.length <= 2 || isZoned || isStaged(pool, name);
  if (folder.endsWith('-snapshots') && Object.values(FOLDERS).includes(folder.replace(/-snapshots$/, ''))) return rest.length <= 1;
  if (folder === FOLDERS.image && (pathOf(pool, name) ?? pathOf(disksOf(pool), name)) !== undefined) return true;
  // Old LXD pools have `snapshots`.
  return rest.length === 0 && [...Object.keys(CONTENT_FOLDERS), FOLDERS.image, 'snapshots'].includes(folder);
}

/** What the removal of a pool without volumes would destroy. @throws Fault `conflict` for datasets of others */
export async function foreignInPool(pool: PoolSpec): Promise<ForeignObject[]> {
  const root = rootOf(pool);
  const listed = await listBelow(root, WITH_BOOKMARKS);
  const datasets = listed.filter(({ name }) => name === datasetPart(name));
  const others = datasets.filter((one) => !belongsToPool(pool, one)).map(({ name }) => name);
  if (others.length > 0)
    throw conflict(`ZFS pool has leftover datasets: ${others.join(', ')}. Move them out of "${root}", or destroy them`);
  const zoned = new Set(datasets.filter(({ isZoned }) => isZoned).map(({ name }) => name));
  const isContent = ({ name }: Dataset): boolean => zoned.has(dirname(datasetPart(name)));
  const found = listed.filter((one) => one.isHeld || (!isContent(one) && (one.name.includes('#') || isForeignSnapshot(pool, one))));
  const clones = listed.flatMap((one) => one.clones).filter((name) => !name.startsWith(`${root}/`));
  const all = commandLine('zfs', 'destroy', '-r', '-d', `${root}@%`);
  return [...clones.map(foreignDataset), ...(await describeForeign(pool, listed, found, all))];
}
