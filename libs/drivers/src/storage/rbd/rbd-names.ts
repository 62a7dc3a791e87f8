import { randomUUID } from 'node:crypto';
import { join, relative, sep } from 'node:path';
import { quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import type { PoolSpec, VolumeRef, VolumeType } from '../contract/specs.js';
import { FOLDERS, FORMER, type PlacedPool, STAGING } from '../layout/volume-layout.js';

/** Names of RBD images and their snapshots, as stock Incus makes them. */

export const osdPoolOf = ({ name, config }: Pick<PoolSpec, 'name' | 'config'>): string =>
  config['ceph.osd.pool_name'] || config['source'] || name;

/** The empty image by which Incus knows that an OSD pool is in use. */
export const placeholderOf = (pool: PoolSpec): string => `incus_${osdPoolOf(pool)}`;

const DISK = '.block';
const DISC = '.iso';
export const SNAPSHOT = 'snapshot_';
/** The snapshot of an unpacked image that instances are cloned from. */
export const READONLY = 'readonly';

/** Snapshots that say what a restore or an import was doing. They are in Ceph, so that any member can finish it. */
export const MARKS = {
  /** The volume is being replaced. It goes back to this snapshot, and so does the other image of its VM. */
  undo: 'incus-ts-undo',
  /** The volume was replaced, and this is its former content. */
  former: 'incus-ts-former',
  /** The image holds the content of a new snapshot for a moment. It goes back to this one. */
  head: 'incus-ts-head',
} as const;

/** Precedes the name of a snapshot that is complete, and about to replace the one of that name. */
export const REWRITTEN = 'incus-ts-rewritten-';

/** Begins the names of the snapshots by which a reader, such as a backup, learns what has changed. */
export const readerPrefix = (reader: string): string => `incus-ts-read-${reader}_`;

/** What a path of the pool stands for. `snapshots` is the directory of a volume's snapshots. */
export interface Place {
  readonly kind: 'volume' | 'snapshots' | 'snapshot' | 'former' | 'image' | 'staged';
  readonly image: string;
  /** For `snapshot` and `image`. Otherwise empty. */
  readonly snapshot: string;
  /** Undefined for `image` and `staged`. */
  readonly volume?: VolumeRef;
}

const TYPES = Object.keys(FOLDERS) as VolumeType[];

/** @throws Fault `invalid` for a name that RBD cannot have */
export function placeAt(pool: PlacedPool, path: string): Place {
  const [folder = '', ...rest] = relative(pool.path, path).split(sep);
  const [name = '', snapshot] = rest;
  const bad = rest.find((part) => part.includes('@'));
  if (bad !== undefined) throw invalid(`A Ceph pool cannot store ${quote(bad)}. Choose a name without "@"`);
  if (folder === STAGING) return { kind: 'staged', image: `staging_${rest.join('+')}${pool.ofDisks === true ? DISK : ''}`, snapshot: '' };
  if (folder === FORMER) return { ...placeAt(pool, join(pool.path, name.replace('.', '/'))), kind: 'former' };
  const type = TYPES.find((one) => FOLDERS[one] === folder.replace(/-snapshots$/, ''));
  invariant(type !== undefined && name !== '', `no tree of the pool: ${path}`);
  const hasSuffix = pool.ofDisks === true && !(type === 'custom' && name.endsWith(DISC));
  const image = `${type}_${name}${hasSuffix ? DISK : ''}`;
  if (type === 'image') return { kind: 'image', image, snapshot: READONLY };
  const volume = { type, diskName: name };
  if (!folder.endsWith('-snapshots')) return { kind: 'volume', image, snapshot: '', volume };
  return snapshot === undefined
    ? { kind: 'snapshots', image, snapshot: '', volume }
    : { kind: 'snapshot', image, snapshot: SNAPSHOT + snapshot, volume };
}

/**
 * The volumes and unpacked images that an RBD image may belong to, the likely one first. A custom volume of files may have the name of
 * a disk.
 */
export function volumesOfImage(image: string): VolumeRef[] {
  const [, prefix, name = ''] = /^([a-z-]+)_([^/@]+)$/.exec(image) ?? [];
  const bare = name.endsWith(DISK) ? name.slice(0, -DISK.length) : name;
  if (/^\.{0,2}$/.test(bare)) return [];
  if (prefix === 'container') return bare === name ? [{ type: prefix, diskName: name }] : [];
  if (prefix === 'virtual-machine') return [{ type: prefix, diskName: bare }];
  if (prefix === 'image') return /^[0-9a-f]{64}_[a-z0-9]+$/.test(bare) ? [{ type: prefix, diskName: bare }] : [];
  if (prefix !== 'custom' || !/^[^_]+_./.test(bare)) return [];
  const files = { type: prefix, diskName: name, content: 'filesystem' } as const;
  if (name.endsWith(DISC)) return [{ ...files, content: 'iso' }, files];
  return bare === name ? [files] : [{ type: prefix, diskName: bare, content: 'block' }, files];
}

export const isStaged = (image: string): boolean => /^staging_[a-z]+-[0-9a-f]{16}/.test(image);

/** A zombie is deleted, and stays only while it has clones. */
export const isZombieImage = (image: string): boolean => /^zombie_(container|virtual-machine|custom|image)_/.test(image);
export const isZombieSnapshot = (snapshot: string): boolean => snapshot.startsWith('zombie_snapshot_');
export const newZombieSnapshot = (): string => `zombie_snapshot_${randomUUID()}`;

/** Stock Incus fails to delete a clone whose parent has no type that it knows. */
export function newZombieImage(image: string): string {
  const [, base = '', suffix = ''] = /^(.*?)(\.block|\.iso)?$/s.exec(image) ?? [];
  return `zombie_${isStaged(image) ? 'custom_staged' : base}_${randomUUID()}${suffix}`;
}

/** Whether this server or a stock one made a snapshot. */
export const isOwnSnapshot = (snapshot: string): boolean =>
  /^(snapshot_|zombie_snapshot_|migration-send-|incus-ts-read-|incus-ts-rewritten-|readonly$)/.test(snapshot) ||
  Object.values<string>(MARKS).includes(snapshot);
