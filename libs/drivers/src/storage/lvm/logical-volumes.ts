import { basename, join, relative, sep } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { Fault, messageOf } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import { isTrueOrEmpty, quote } from '@incus/api/values/go-text.js';
import { parseByteSize } from '@incus/api/values/units.js';
import { run, runOk } from '../programs/programs.js';
import type { PoolSpec, VolumeSpec } from '../contract/specs.js';
import { settingOf } from '../config/volume-config.js';
import { disksOf, FOLDERS, FORMER, type PlacedPool, STAGING } from '../layout/volume-layout.js';
import { lstat } from '../../host/lanes/files.js';
import { ifPresent } from '../../host/files/if-present.js';

/** Names of logical volumes as stock Incus makes them, and the commands that deal with them. */

const DEFAULT_THIN_POOL = 'IncusThinPool';

export const groupOf = (pool: PoolSpec): string => pool.config['lvm.vg_name'] || pool.name;
/** A thin pool can be active on one host only, so a shared group has none. */
export const isThin = (pool: Pick<PoolSpec, 'config'> & { readonly driver?: string }): boolean =>
  pool.driver !== 'lvmcluster' && isTrueOrEmpty(pool.config['lvm.use_thinpool']);
export const thinPoolOf = (pool: PoolSpec): string => pool.config['lvm.thinpool_name'] || DEFAULT_THIN_POOL;

/** lvmlockd does not queue the hosts that want the lock of a shared group: a command fails before it has changed anything. */
const GROUP_IS_BUSY = /lock failed: held by other host|lock skipped: held by other host[^]*due to failed lock/;
const GROUP_PATIENCE_MS = 60_000;

export async function lvm(program: string, ...args: readonly string[]): Promise<string> {
  for (const deadlineMs = performance.now() + GROUP_PATIENCE_MS; ; await pause(100 + 400 * Math.random())) {
    try {
      return await runOk([program, ...args]);
    } catch (error) {
      if (!GROUP_IS_BUSY.test(messageOf(error)) || performance.now() >= deadlineMs) throw explained(error);
    }
  }
}

/** Words for the refusals that a user causes, without the command line. */
function explained(cause: unknown): unknown {
  const said = messageOf(cause);
  if (/insufficient free space/i.test(said))
    return new Fault('internal', 'The volume group has too little free space. Choose a smaller size, or extend the group', {}, { cause });
  const [reason] =
    /Names including "[^"]+" are reserved|[Ll]ogical volume name ".+" (is invalid|may not exceed \d+ characters)/.exec(said) ?? [];
  if (reason === undefined) return cause;
  return new Fault('invalid', `LVM refuses the name: ${reason}. It accepts ASCII letters, digits and "+_.-"`, {}, { cause });
}

export async function changeVolumes(pool: PoolSpec, names: readonly string[], ...options: readonly string[]): Promise<void> {
  if (names.length > 0) await lvm('lvchange', '--yes', ...options, ...names.map((name) => `${groupOf(pool)}/${name}`));
}

/** A hyphen separates the name of a snapshot from that of its volume. */
const escaped = (name: string): string => name.replaceAll('-', '--');

export const DISK = '.block';
const DISC = '.iso';

/** Name of the logical volume that a path of the pool is kept in. */
export function volumeNameOf(pool: PlacedPool, path: string): string {
  const [folder = '', ...rest] = relative(pool.path, path).split(sep);
  invariant(folder !== '..' && rest.length > 0, `no tree of the pool: ${path}`);
  const name = nameIn(folder, rest);
  return pool.ofDisks !== true || (folder === FOLDERS.custom && name.endsWith(DISC)) ? name : `${name}${DISK}`;
}

function nameIn(folder: string, rest: readonly string[]): string {
  if (folder === STAGING || folder === FORMER) return `${folder.slice(1)}_${escaped(rest.join('+'))}`;
  return `${folder.replace(/-snapshots$/, '')}_${rest.map(escaped).join('-')}`;
}

/** What `stagingPath` makes, and the trees beside and below it. */
const STAGED = /^[a-z]+-[0-9a-f]{16}(-smaller|\+\d+)?$/;
const ANY_NAME = /^(?!\.\.?$)./;
/** The names that volumes have on disk, by directory. Custom volumes and buckets begin with their project. */
const NAMES: ReadonlyMap<string, RegExp> = new Map([
  [FOLDERS.container, ANY_NAME],
  [FOLDERS['virtual-machine'], ANY_NAME],
  [FOLDERS.custom, /^[^_]+_./],
  [FOLDERS.bucket, /^[^_]+_./],
  [FOLDERS.image, /^[0-9a-f]{64}$/],
]);

/**
 * The other direction of {@link volumeNameOf}; undefined for a name that it never returns. A name that ends in `.block` or `.iso` may
 * have a path both as files and as a disk.
 */
export function pathOfName(pool: PlacedPool, name: string): string | undefined {
  const [, folder = '', called = ''] = /^([a-z-]+)_(.+)$/.exec(name) ?? [];
  const rest = pool.ofDisks === true && called.endsWith(DISK) ? called.slice(0, -DISK.length) : called;
  const [volume = '', snapshot] = rest
    .replaceAll('--', '\0')
    .split('-')
    .map((part) => part.replaceAll('\0', '-'));
  const parts = partsOf(pool, folder, volume, snapshot);
  const path = parts === undefined ? undefined : join(pool.path, ...parts);
  return path !== undefined && volumeNameOf(pool, path) === name ? path : undefined;
}

function partsOf(pool: PlacedPool, folder: string, volume: string, snapshot: string | undefined): string[] | undefined {
  const isVolume = (kind: string, name: string): boolean =>
    NAMES.get(kind)?.test(name) === true && !(pool.ofDisks === true && (kind === FOLDERS.container || kind === FOLDERS.bucket));
  if (folder === STAGING.slice(1)) return STAGED.test(volume) ? [STAGING, ...volume.split('+')] : undefined;
  if (folder === FORMER.slice(1)) {
    const [, kind = '', name = ''] = /^([^.]+)\.(.+)$/.exec(volume) ?? [];
    return isVolume(kind, name) ? [FORMER, volume] : undefined;
  }
  if (!isVolume(folder, volume)) return undefined;
  if (snapshot === undefined) return [folder, volume];
  return folder === FOLDERS.image || folder === FOLDERS.bucket || !ANY_NAME.test(snapshot)
    ? undefined
    : [`${folder}-snapshots`, volume, snapshot];
}

/** @throws Fault `invalid` for a path that the next start would not find by the name of its logical volume */
export function requireReadableName(pool: PlacedPool, path: string): void {
  const name = volumeNameOf(pool, path);
  if (pathOfName(pool, name) === path) return;
  const advice = basename(path).startsWith('-') ? 'a name that does not begin with "-"' : 'a different name';
  throw new Fault('invalid', `An LVM pool cannot store ${quote(basename(path))} as logical volume ${quote(name)}. Choose ${advice}`);
}

/** Whether files at this path would have the name of a disk. */
export const looksLikeDisk = (pool: PlacedPool, path: string): boolean =>
  pool.ofDisks !== true && pathOfName(disksOf(pool), volumeNameOf(pool, path)) !== undefined;

/** Stock Incus marks the volume groups of its pools with this tag. */
export const USED = 'incus_pool';
const OWNER = 'incus-ts:';
/** The tag of a pool on its volume group, its thin pool and its logical volumes. */
export const ownerOf = (pool: PoolSpec): string => `${OWNER}${pool.name}`;
export const hasOtherOwner = (pool: PoolSpec, tags: readonly string[]): boolean =>
  tags.some((tag) => tag.startsWith(OWNER) && tag !== ownerOf(pool));
/** The tag of a logical volume that holds files and has the name of a disk. */
export const HOLDS_FILES = 'incus-ts-files';

export const deviceOf = (pool: PlacedPool, path: string): string => join('/dev', groupOf(pool), volumeNameOf(pool, path));

export interface LogicalVolume {
  readonly name: string;
  readonly origin: string;
  /** Empty outside of a thin pool. */
  readonly thinPool: string;
  readonly tags: readonly string[];
}

/** @throws Fault when there is no such group */
export async function listVolumesOf(group: string): Promise<LogicalVolume[]> {
  const listed = await lvm('lvs', '--noheadings', '--separator', '/', '-o', 'lv_name,origin,pool_lv,lv_tags', '--', group);
  return listed
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '')
    .map((line) => {
      const [name = '', origin = '', thinPool = '', ...tags] = line.split('/');
      return {
        name,
        origin,
        thinPool,
        tags: tags
          .join('/')
          .split(',')
          .filter((tag) => tag !== ''),
      };
    });
}

/** The labels of a volume group; undefined when no group has that name. */
export async function tagsOf(group: string): Promise<readonly string[] | undefined> {
  const { exitCode, stdout, stderr } = await run(['vgs', '--noheadings', '-o', 'vg_tags', '--', group]);
  if (exitCode === 0) return stdout.trim().split(',');
  if (stderr.includes('not found')) return undefined;
  throw new Fault('internal', `Failed to look for volume group "${group}": ${stderr.trim()}`);
}

export const isActive = async (device: string): Promise<boolean> => (await ifPresent(lstat(device))) !== undefined;

export const STRIPE_KEYS = ['lvm.stripes', 'lvm.stripes.size'];

/** For `lvcreate`. */
export function stripeOptions(pool: PoolSpec, volume?: VolumeSpec): string[] {
  const stripes = settingOf(pool, volume, 'lvm.stripes');
  return stripes === '' ? [] : ['--stripes', stripes, ...sizeOption('--stripesize', settingOf(pool, volume, 'lvm.stripes.size'))];
}

/** Empty for no size. LVM accepts whole sectors only. */
export function sizeOption(option: string, size = ''): string[] {
  const bytes = Math.ceil(parseByteSize(size) / 512) * 512;
  return bytes > 0 ? [option, `${bytes}b`] : [];
}

/** Numeric fields of a report; sizes in bytes. */
export const figures = async (program: 'lvs' | 'vgs', fields: string, name: string): Promise<number[]> =>
  (await lvm(program, '--noheadings', '--nosuffix', '--units', 'b', '--separator', ',', '-o', fields, name)).split(',').map(Number);

/** Of a thin pool or a thin volume. */
export async function thinSpace(name: string): Promise<{ readonly used: number; readonly total: number }> {
  const [total = 0, percent = 0] = await figures('lvs', 'lv_size,data_percent', name);
  return { used: Math.round((total * percent) / 100), total };
}
