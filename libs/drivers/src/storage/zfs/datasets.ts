import { randomBytes } from 'node:crypto';
import { dirname, join, relative, sep } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import { run, runOk } from '../programs/programs.js';
import type { PoolSpec } from '../contract/specs.js';
import { IMAGE_NAME } from '../trees/image-cache.js';
import { FOLDERS, FORMER, type PlacedPool, STAGING, storedAt } from '../layout/volume-layout.js';

/** Names of datasets as stock Incus makes them, and the few questions that are asked about them. */

/** The dataset that holds everything of a pool: a whole zpool, or a dataset in one. */
export const rootOf = (pool: PoolSpec): string => pool.config['zfs.pool_name'] || pool.name;

/** What cannot be removed yet, for something was cloned from it. */
export const DELETED = 'deleted';
/** Whether a dataset is such a thing. What lies beside them may be the only content of a volume that is being restored. */
export function isBuried(pool: PoolSpec, dataset: string): boolean {
  const [folder = '', name, ...rest] = dataset.split(`${join(rootOf(pool), DELETED)}/`)[1]?.split('/') ?? [];
  return name !== undefined && rest.length === 0 && isVolumeFolder(folder);
}

export const SNAPSHOT = 'snapshot-';
/** The snapshot of an unpacked image that containers are clones of. */
export const IMAGE_SNAPSHOT = 'readonly';
/** Snapshots made for one copy; they go with it. */
export const COPY_SNAPSHOT = 'copy-';

/** The snapshot with which a replica tree was received. */
export const REPLICA_SNAPSHOT = 'x-replica-';

/** Snapshots of stock Incus that a clone stands in for, because their files had to change. */
export const KEPT_SNAPSHOT = 'kept-';

/** Says whether a ZFS volume holds a `filesystem` or is a disk. */
export const CONTENT_TYPE = 'incus:content_type';

/** With the value `keep`, objects of others are set aside, and are no reason to refuse a change. Only the pool's dataset counts. */
export const FOREIGN_POLICY = 'incus-ts:foreign';

export const randomName = (): string => randomBytes(8).toString('hex');
export const snapshotName = (snapshot: string): string => `${SNAPSHOT}${snapshot}`;
/** The parts of `DATASET@LABEL`. A bookmark is `DATASET#LABEL`. */
export const datasetPart = (name: string): string => name.split(/[@#]/)[0] ?? '';
export const labelPart = (name: string): string => name.split('@')[1] ?? '';

export async function zfs(...args: readonly string[]): Promise<string> {
  return runOk(['zfs', ...args]);
}

/** Where a path of the pool is kept. */
export type Kept =
  | { readonly kind: 'tree'; readonly dataset: string }
  /** A snapshot of its volume, or a tree of its own where its content never was the volume's. */
  | { readonly kind: 'snapshot'; readonly native: string; readonly own: string; readonly former: string }
  /** The directory of a volume's snapshots. */
  | { readonly kind: 'snapshots'; readonly own: string };

/** Of disks that have files beside them. */
const DISK = '.block';
const diskSuffix = ({ ofDisks = false }: PlacedPool, folder: string): string => (ofDisks && folder !== FOLDERS.custom ? DISK : '');

/** @param path Absolute, at least one level below a directory of the pool */
export function keptAs(pool: PlacedPool, path: string): Kept {
  const root = rootOf(pool);
  const [folder = '', ...rest] = relative(pool.path, path).split(sep);
  invariant(folder !== '..' && rest.length > 0, `no tree of the pool: ${path}`);
  if (folder === STAGING || folder === FORMER)
    return { kind: 'tree', dataset: join(root, DELETED, folder.slice(1), `${rest.join(':')}${diskSuffix(pool, folder)}`) };
  const volumes = folder.replace(/-snapshots$/, '');
  const [name = '', snapshot] = rest;
  const volume = `${name}${diskSuffix(pool, volumes)}`;
  if (volumes === folder) return { kind: 'tree', dataset: join(root, folder, volume) };
  const own = join(root, folder, volume, ...rest.slice(1));
  if (snapshot === undefined) return { kind: 'snapshots', own };
  const former = `${join(root, DELETED, FORMER.slice(1), `${volumes}.${name}${diskSuffix(pool, FORMER)}`)}@${SNAPSHOT}${snapshot}`;
  return { kind: 'snapshot', native: `${join(root, volumes, volume)}@${SNAPSHOT}${snapshot}`, own, former };
}

/** One line of what ZFS lists. */
export interface Dataset {
  readonly name: string;
  /** A block device, or a snapshot of one. */
  readonly isZvol: boolean;
  readonly isZoned: boolean;
  /** A snapshot keeps it when it is sent. */
  readonly guid: string;
  readonly origin: string;
  readonly clones: readonly string[];
  /** The transaction group in which it was created. A bookmark has that of its snapshot. */
  readonly txg: number;
  /** Of a snapshot with a `zfs hold`. */
  readonly isHeld: boolean;
  /** Of a snapshot that ZFS destroys with its last clone or hold. */
  readonly isDoomed: boolean;
}

export const WITH_BOOKMARKS = 'all';

/** Everything below a dataset, itself included: parents first, snapshots oldest first. Empty when the dataset is missing. */
export async function listBelow(dataset: string, types = 'filesystem,volume,snapshot'): Promise<Dataset[]> {
  // No user properties: a container can put tabs and line breaks into those of a delegated dataset.
  const fields = 'name,type,origin,clones,zoned,guid,createtxg,userrefs,defer_destroy';
  const { exitCode, stdout, stderr } = await run(['zfs', 'list', '-H', '-p', '-r', '-t', types, '-o', fields, '--', dataset]);
  if (exitCode !== 0 && /does not exist|no such pool/.test(stderr)) return [];
  if (exitCode !== 0) throw new Fault('internal', `Failed to list dataset "${dataset}": ${stderr.trim()}`);
  const rows = lines(stdout).map((line) => line.split('\t'));
  const zvols = new Set(rows.filter(([, type]) => type === 'volume').map(([name]) => name));
  return rows.map(([name = '', , origin = '-', clones = '', zoned, guid = '', txg, holds, doomed]) => {
    const isZvol = zvols.has(name.split('@')[0]);
    return {
      name,
      isZvol,
      isZoned: zoned === 'on',
      guid,
      origin,
      clones: clones.split(',').filter((clone) => clone !== '' && clone !== '-'),
      txg: Number(txg),
      isHeld: Number(holds) > 0,
      isDoomed: doomed === 'on',
    };
  });
}

/** The {@link CONTENT_TYPE} of the ZFS volumes among `found`, by name. Those below a delegated dataset are left out. */
export async function contentTypesOf(found: readonly Dataset[]): Promise<Map<string, string>> {
  const zoned = new Set(found.filter(({ isZoned }) => isZoned).map(({ name }) => name));
  const names = found
    .filter(({ name, isZvol }) => isZvol && name === datasetPart(name) && !zoned.has(dirname(name)))
    .map(({ name }) => name);
  const rows = names.length === 0 ? [] : lines(await zfs('get', '-H', '-o', 'name,value', CONTENT_TYPE, ...names));
  return new Map(rows.map((row) => row.split('\t', 2) as [string, string]));
}

/** Whether a dataset is the disk of a guest. Other ZFS volumes hold a file system that the host mounts (`zfs.block_mode`). */
export function isGuestDisk(
  pool: PoolSpec,
  { name, isZvol, contentType }: Pick<Dataset, 'name' | 'isZvol'> & { readonly contentType: string },
): boolean {
  const [folder = '', volume = ''] = datasetPart(name)
    .slice(rootOf(pool).length + 1)
    .split('/');
  if (!isZvol || folder === FOLDERS.bucket) return false;
  if (!folder.startsWith(FOLDERS.custom))
    return contentType !== 'filesystem' && (folder === DELETED ? datasetPart(name) : volume).endsWith(DISK);
  // Stock servers do not set the property on copies.
  return (storedAt(pool, join(pool.path, FOLDERS.custom, volume))?.content ?? contentType) !== 'filesystem';
}

export const lines = (text: string): string[] => text.split('\n').filter((line) => line !== '');

/** The first of these names that exists. */
export async function firstOf(...names: readonly string[]): Promise<string | undefined> {
  // Complains about the others, and lists those that there are.
  const { exitCode, stdout, stderr } = await run(['zfs', 'list', '-H', '-t', 'all', '-o', 'name', '--', ...names]);
  if (exitCode !== 0 && !/does not exist|no such pool/.test(stderr))
    throw new Fault('internal', `Failed to list dataset "${names.join('", "')}": ${stderr.trim()}`);
  const found = new Set(lines(stdout));
  return names.find((name) => found.has(name));
}

export async function property(dataset: string, key: string): Promise<string> {
  return (await zfs('get', '-H', '-p', '-o', 'value', '--', key, dataset)).trim();
}

/** The path that a tree or snapshot belongs to; undefined for what is no volume's. The other direction of {@link keptAs}. */
export function pathOf(pool: PlacedPool, name: string): string | undefined {
  const [dataset = '', snapshot] = name.slice(rootOf(pool).length + 1).split('@');
  const [folder = '', called = '', part, ...more] = dataset.split('/');
  const isFormer = folder === DELETED && called === FORMER.slice(1);
  const cut = (text: string, suffix: string): string => (text.endsWith(suffix) ? text.slice(0, text.length - suffix.length) : text);
  const volume = cut(called, diskSuffix(pool, folder.replace(/-snapshots$/, '')));
  const last = isFormer && part !== undefined ? cut(part, diskSuffix(pool, FORMER)) : part;
  if (more.length > 0 || volume === '') return undefined;
  if (folder === FOLDERS.image && !IMAGE_NAME.test(volume)) return undefined;
  if (snapshot === undefined) {
    if (isFormer) return last === undefined ? undefined : join(pool.path, FORMER, last);
    if (folder.endsWith('-snapshots')) return last === undefined ? undefined : join(pool.path, folder, volume, last);
    return last === undefined && isVolumeFolder(folder) ? join(pool.path, folder, volume) : undefined;
  }
  if (!snapshot.startsWith(SNAPSHOT)) return undefined;
  const ownName = snapshot.slice(SNAPSHOT.length);
  // While a restore is not finished, the volume's snapshots are with its former content.
  if (isFormer && last !== undefined) {
    const dot = last.indexOf('.');
    return join(pool.path, `${last.slice(0, dot)}-snapshots`, last.slice(dot + 1), ownName);
  }
  const isShown = last === undefined && isVolumeFolder(folder) && folder !== FOLDERS.image;
  return isShown ? join(pool.path, `${folder}-snapshots`, volume, ownName) : undefined;
}

const isVolumeFolder = (folder: string): boolean => Object.values(FOLDERS).includes(folder);
