import { isAbsolute, join } from 'node:path';
import { isFalse, isTrue, quote } from '@incus/api/values/go-text.js';
import { parseByteSize } from '@incus/api/values/units.js';
import { Fault, invalid } from '@incus/base/fault.js';
import type { Undo } from '@incus/base/undo.js';
import { coded } from '@incus/base/standard-refusal.js';
import { numberOf } from '../../host/disks/block-device.js';
import { refuseForeign } from '../trees/foreign-objects.js';
import { type OnProblem, reporting, runOk } from '../programs/programs.js';
import type { PoolResources } from '../contract/pools.js';
import type { PoolSpec } from '../contract/specs.js';
import {
  createLoopFile,
  hasLoopFile,
  isBlockDevice,
  isOnLoopFile,
  loopFile,
  newLoopSize,
  requireBlankLoopFile,
  sourceOf,
  wipeDisk,
} from '../block/loop-file.js';
import { removeDiskPlaces, TreesWithDisks } from '../block/disk-trees.js';
import { type Mountable, removePlace, unmountPlace } from '../block/mounted-places.js';
import type { MountedTrees, TreeBackEnd } from '../trees/back-end.js';
import type { Copier } from '../trees/tree-copy.js';
import { requireUnchanged } from '../config/volume-config.js';
import { disksOf, inSnapshots, makeFolders, STAGING } from '../layout/volume-layout.js';
import { rm, rmdir, truncate } from '../../host/lanes/files.js';
import { ifPresent } from '../../host/files/if-present.js';
import { matching } from '../trees/matching.js';
import { devicesFileAdvice, listDevice, unlistDevice, MISSING_GROUP } from './devices-file.js';
import { dependentsOf, foreignSnapshot } from './foreign-snapshots.js';
import {
  changeVolumes,
  deviceOf,
  figures,
  groupOf,
  hasOtherOwner,
  isActive,
  isThin,
  listVolumesOf,
  type LogicalVolume,
  lvm,
  ownerOf,
  sizeOption,
  STRIPE_KEYS,
  stripeOptions,
  tagsOf,
  thinPoolOf,
  thinSpace,
  USED,
} from './logical-volumes.js';
import { LvmDisks } from './lvm-disks.js';
import { LvmTrees } from './lvm-trees.js';
import { isSharedGroup, type OwnVolume, ownVolumes } from './own-volumes.js';

type Config = Readonly<Record<string, string>>;

/** Pools on LVM: a loop file of our own, a disk, or a volume group that is there. */
export class LvmBackEnd implements TreeBackEnd {
  /** @param version Of tools, library and kernel driver. */
  constructor(
    readonly version: string,
    private readonly copier: Copier,
  ) {}

  async fill(pool: PoolSpec): Promise<Config> {
    const { config } = pool;
    if (isFalse(config['lvm.use_thinpool'])) {
      for (const key of ['lvm.thinpool_name', 'lvm.thinpool_metadata_size'])
        if ((config[key] ?? '') !== '') throw invalid(`The key lvm.use_thinpool cannot be set to false when ${key} is set`);
    }
    const common = {
      'volatile.initial_source': sourceOf(pool),
      ...(isThin(pool) ? { 'lvm.thinpool_name': thinPoolOf(pool) } : {}),
    };
    if (isOnLoopFile(pool)) return { ...common, source: loopFile(pool), size: await newLoopSize(pool), 'lvm.vg_name': groupOf(pool) };
    if (isAbsolute(sourceOf(pool))) return { ...common, 'lvm.vg_name': groupOf(pool) };
    return { ...common, 'lvm.vg_name': config['lvm.vg_name'] || sourceOf(pool) };
  }

  async create(pool: PoolSpec, undo: Undo): Promise<Config> {
    const source = sourceOf(pool);
    const group = groupOf(pool);
    if (!isOnLoopFile(pool) && !isThin(pool) && (pool.config['size'] ?? '') !== '')
      throw invalid(
        `Cannot specify size when using an existing ${isAbsolute(source) ? 'physical device' : 'volume group'} for non-thin pool`,
      );
    if (!isOnLoopFile(pool) && !isAbsolute(source)) {
      await takeGroup(pool, undo);
      return pool.config;
    }
    if ((await tagsOf(group)) !== undefined) throw invalid(`A volume group already exists called ${quote(group)}`, coded('name-taken'));
    if (!isOnLoopFile(pool) && !(await isBlockDevice(source))) throw invalid('Custom loop file locations are not supported');
    const device = isOnLoopFile(pool) ? await attachNew(pool, undo) : source;
    if (!isOnLoopFile(pool) && isTrue(pool.config['source.wipe'])) await wipeDisk(device);
    const metadata = sizeOption('--metadatasize', pool.config['lvm.metadata_size']);
    await lvm('vgcreate', ...metadata, '--addtag', USED, '--addtag', ownerOf(pool), group, device);
    undo.add('remove the volume group', async () => void (await lvm('vgremove', '--force', '--yes', group)));
    await makeThinPool(pool);
    return isOnLoopFile(pool) ? pool.config : { ...pool.config, 'source.wipe': '', source: group };
  }

  async update(pool: PoolSpec, before: Config): Promise<void> {
    const fixed = isThin(pool) ? STRIPE_KEYS.map((key) => `volume.${key}`) : ['lvm.thinpool_name'];
    requireUnchanged(before, pool.config, ['lvm.use_thinpool', 'lvm.metadata_size', 'lvm.thinpool_metadata_size', ...fixed]);
    await rename({ ...pool, config: before }, pool);
    const size = parseByteSize(pool.config['size'] ?? '');
    if (size <= parseByteSize(before['size'] ?? '')) return;
    if (!isOnLoopFile(pool)) throw new Fault('internal', 'Cannot resize non-loopback pools');
    await truncate(loopFile(pool), size);
    const device = await attach(pool);
    await runOk(['losetup', '--set-capacity', device]);
    await lvm('pvresize', '--yes', device);
    if (isThin(pool)) await lvm('lvextend', '--extents', '+100%FREE', `${groupOf(pool)}/${thinPoolOf(pool)}`);
  }

  async mount(pool: PoolSpec, onProblem: OnProblem): Promise<MountedTrees> {
    const own = await claimVolumes(pool, onProblem);
    await makeFolders(pool);
    const [files, disks] = [new LvmTrees(pool, this.copier), new LvmDisks(disksOf(pool), this.copier)];
    const places = new Map<string, Mountable | undefined>();
    const diskPlaces: string[] = [];
    for (const { name, path, diskPlace } of own) {
      // What was being made when the daemon died.
      if (path.startsWith(join(pool.path, STAGING))) {
        await reporting(onProblem, `Failed to remove logical volume "${name}"`, async () => {
          const dependents = dependentsOf(name, await listVolumesOf(groupOf(pool)));
          refuseForeign(
            `remove "${name}"`,
            dependents.map((one) => foreignSnapshot(groupOf(pool), one.name)),
          );
          await unmountPlace(path);
          await lvm('lvremove', '--force', `${groupOf(pool)}/${name}`);
        });
      } else if (diskPlace !== undefined) diskPlaces.push(diskPlace);
      else if (inSnapshots(pool, path)) places.set(path, undefined);
      else {
        const device = deviceOf(pool, path);
        places.set(path, {
          isMountedAs: async (entry) => (await isActive(device)) && entry.device === (await numberOf(device)),
          mount: () => files.reach(path),
        });
      }
    }
    const trees = new TreesWithDisks(pool, files, disks, files, onProblem);
    return (await trees.arrange(places, diskPlaces)) ? this.mount(pool, onProblem) : { trees, limits: trees };
  }

  async unmount(pool: PoolSpec): Promise<void> {
    await unmountPlace(pool.path);
    await deactivate(pool);
    await detach(pool);
  }

  async disown(pool: PoolSpec): Promise<void> {
    const group = groupOf(pool);
    if ((await tagsOf(group))?.includes(ownerOf(pool)) === true) await lvm('vgchange', '--deltag', ownerOf(pool), group);
  }

  async isMade(pool: PoolSpec): Promise<boolean> {
    if (isOnLoopFile(pool) && !(await hasLoopFile(pool))) return false;
    const isAttachedHere = isOnLoopFile(pool) && (await loopDevicesOf(pool)).length === 0;
    if (isAttachedHere) await attach(pool);
    if ((await tagsOf(groupOf(pool)))?.includes(ownerOf(pool)) === true) return true;
    if (isAttachedHere) await detach(pool);
    await requireBlankLoopFile(pool);
    return false;
  }

  async remove(pool: PoolSpec): Promise<void> {
    let isFileInUse = false;
    if (await this.isMade(pool)) {
      await unmountPlace(pool.path);
      isFileInUse = await removeFromGroup(pool);
    }
    if (!isFileInUse) await detachForGood(pool);
    await removeDiskPlaces(pool);
    await removePlace(pool.path);
    if (isOnLoopFile(pool) && !isFileInUse) await rm(loopFile(pool), { force: true });
  }

  async removeFolder(path: string): Promise<void> {
    await ifPresent(rmdir(path));
  }

  async resources(pool: PoolSpec): Promise<PoolResources> {
    const inodes = { used: 0, total: 0 };
    if (!isThin(pool)) {
      const [total = 0, free = 0] = await figures('vgs', 'vg_size,vg_free', groupOf(pool));
      return { space: { used: total - free, total }, inodes };
    }
    return { space: await thinSpace(`${groupOf(pool)}/${thinPoolOf(pool)}`), inodes };
  }
}

/** Renames volume group and thin pool. A name that is gone was renamed already, or the rename that is being undone had failed. */
async function rename(before: PoolSpec, pool: PoolSpec): Promise<void> {
  const group = groupOf(pool);
  if (groupOf(before) !== group && (await hasGroup(groupOf(before)))) await lvm('vgrename', '--', groupOf(before), group);
  if (thinPoolOf(before) !== thinPoolOf(pool) && (await listVolumesOf(group)).some(({ name }) => name === thinPoolOf(before)))
    await lvm('lvrename', '--', group, thinPoolOf(before), thinPoolOf(pool));
}

const hasGroup = async (group: string): Promise<boolean> =>
  (await lvm('vgs', '--noheadings', '-o', 'vg_name')).split(/\s+/).includes(group);

async function makeThinPool(pool: PoolSpec): Promise<void> {
  if (!isThin(pool)) return;
  const { config } = pool;
  const size = isOnLoopFile(pool) ? [] : sizeOption('--size', config['size']);
  const options = [
    ...(size.length > 0 ? size : ['--extents', '100%FREE']),
    ...sizeOption('--poolmetadatasize', config['lvm.thinpool_metadata_size']),
    ...stripeOptions(pool),
    // Writers learn at once that the pool is full, instead of waiting for a minute.
    ...['--errorwhenfull', 'y'],
  ];
  await lvm('lvcreate', '--yes', '--wipesignatures', 'y', ...options, '--thinpool', `${groupOf(pool)}/${thinPoolOf(pool)}`);
}

/** Uses a volume group that is there and empty. */
async function takeGroup(pool: PoolSpec, undo: Undo): Promise<void> {
  const group = groupOf(pool);
  if (group !== sourceOf(pool)) throw invalid('Invalid combination of source and lvm.vg_name properties');
  if ((pool.config['lvm.metadata_size'] ?? '') !== '')
    throw invalid('Cannot specify lvm.metadata_size when using an existing volume group');
  const tags = await tagsOf(group);
  if (tags === undefined)
    throw invalid(`The requested volume group ${quote(group)} does not exist${await devicesFileAdvice(group)}`, MISSING_GROUP);
  const volumes = await listVolumesOf(group);
  const hasThinPool = isThin(pool) && volumes.some(({ name }) => name === thinPoolOf(pool));
  if (!isTrue(pool.config['lvm.vg.force_reuse'])) {
    if (volumes.length > (hasThinPool ? 1 : 0)) throw invalid(`Volume group ${quote(group)} is not empty`);
    if (tags.includes(USED)) throw invalid(`Volume group ${quote(group)} is already used by Incus`);
  }
  if (hasThinPool && (pool.config['size'] ?? '') !== '') throw invalid('Cannot specify size when using an existing thin pool');
  if (!hasThinPool) await makeThinPool(pool);
  if (!hasThinPool && isThin(pool))
    undo.add('remove the thin pool', async () => void (await lvm('lvremove', '--force', `${group}/${thinPoolOf(pool)}`)));
  await lvm('vgchange', '--addtag', USED, '--addtag', ownerOf(pool), group);
  undo.add('give the volume group back', () => leaveGroup(pool, tags.includes(USED)));
}

/** Finds the pool's logical volumes, and activates those that are no snapshots. @throws Fault when there is no such group */
async function claimVolumes(pool: PoolSpec, onProblem: OnProblem): Promise<OwnVolume[]> {
  const [group, owner] = [groupOf(pool), ownerOf(pool)];
  const device = isOnLoopFile(pool) ? await attach(pool) : undefined;
  let tags = await tagsOf(group);
  // The devices file lacks a loop file that is older than it, or that has moved here.
  if (tags === undefined && device !== undefined) tags = await listDevice(device).then(() => tagsOf(group));
  if (tags === undefined)
    throw new Fault('unavailable', `Volume group ${quote(group)} not found${await devicesFileAdvice(group)}`, MISSING_GROUP);
  // One that comes from stock Incus has no label yet.
  if (!tags.includes(owner)) await lvm('vgchange', '--addtag', owner, group);
  const volumes = await listVolumesOf(group);
  const [own, thinPool] = [ownVolumes(pool, tags, volumes), thinPoolIn(pool, volumes)];
  // With a tag they no longer depend on their rows, which lag behind during a rename.
  const untagged = [...thinPool, ...(isSharedGroup(pool, tags) ? own : [])].filter((volume) => !volume.tags.includes(owner));
  await change(pool, untagged, '--addtag', owner);
  const inactive = await matching(own, async ({ name, path }) => !inSnapshots(pool, path) && !(await isActive(join('/dev', group, name))));
  const activate = ['--activate', 'y', '--ignoreactivationskip'];
  try {
    await change(pool, [...thinPool, ...inactive], ...activate);
  } catch (error) {
    // Only the thin pool is needed. A volume that stayed inactive is tried again when it is mounted.
    await change(pool, thinPool, ...activate);
    onProblem(`Failed to activate some logical volumes of pool "${pool.name}"`, error);
  }
  return own;
}

async function deactivate(pool: PoolSpec): Promise<void> {
  const tags = await tagsOf(groupOf(pool));
  if (tags === undefined) return;
  const volumes = await listVolumesOf(groupOf(pool));
  const own = ownVolumes(pool, tags, volumes);
  const isThinPoolShared = volumes.filter(({ thinPool }) => thinPool === thinPoolOf(pool)).length > own.length;
  const thinPool = thinPoolIn(pool, volumes).filter((volume) => !isThinPoolShared && !hasOtherOwner(pool, volume.tags));
  // Outside of a thin pool, snapshots follow their origin.
  await change(pool, [...own.filter(({ origin }) => isThin(pool) || origin === ''), ...thinPool], '--activate', 'n');
}

/** Removes the thin pool and the group of an empty pool, unless they have other users. @returns whether the group has any */
async function removeFromGroup(pool: PoolSpec): Promise<boolean> {
  const group = groupOf(pool);
  const volumes = await listVolumesOf(group);
  const thinPool = thinPoolIn(pool, volumes);
  // Removing a thin pool removes the volumes in it.
  const isThinPoolUsed =
    volumes.some((volume) => volume.thinPool === thinPoolOf(pool)) || thinPool.some(({ tags }) => hasOtherOwner(pool, tags));
  if (isThinPoolUsed) await change(pool, thinPool, '--deltag', ownerOf(pool));
  else if (thinPool.length > 0) await lvm('lvremove', '--force', `${group}/${thinPoolOf(pool)}`);
  const hasOtherPools = hasOtherOwner(pool, (await tagsOf(group)) ?? []);
  const isUsed = hasOtherPools || volumes.length > thinPool.length;
  if (isUsed || isTrue(pool.config['lvm.vg.force_reuse'])) await leaveGroup(pool, hasOtherPools);
  else await lvm('vgremove', '--force', '--yes', group);
  return isUsed;
}

async function leaveGroup(pool: PoolSpec, hasOtherPools: boolean): Promise<void> {
  await lvm('vgchange', ...(hasOtherPools ? [] : ['--deltag', USED]), '--deltag', ownerOf(pool), groupOf(pool));
}

/** Empty for a pool without one. */
const thinPoolIn = (pool: PoolSpec, volumes: readonly LogicalVolume[]): LogicalVolume[] =>
  volumes.filter(({ name }) => isThin(pool) && name === thinPoolOf(pool));

async function change(pool: PoolSpec, volumes: readonly LogicalVolume[], ...options: readonly string[]): Promise<void> {
  await changeVolumes(
    pool,
    volumes.map(({ name }) => name),
    ...options,
  );
}

async function attachNew(pool: PoolSpec, undo: Undo): Promise<string> {
  await createLoopFile(pool, undo);
  const device = await attach(pool);
  undo.add('detach the loop file', () => detachForGood(pool));
  return device;
}

/** @returns the loop device that shows the pool's file, the one that does already if there is one. */
const attach = async (pool: PoolSpec): Promise<string> =>
  (await runOk(['losetup', '--find', '--nooverlap', '--show', loopFile(pool)])).trim();

async function loopDevicesOf(pool: PoolSpec): Promise<string[]> {
  const listed = await runOk(['losetup', '--noheadings', '--output', 'NAME', '--associated', loopFile(pool)]);
  return listed.split(/\s+/).filter((name) => name !== '');
}

async function detachForGood(pool: PoolSpec): Promise<void> {
  for (const device of (await hasLoopFile(pool)) ? await loopDevicesOf(pool) : []) await unlistDevice(device);
  await detach(pool);
}

async function detach(pool: PoolSpec): Promise<void> {
  if (!(await hasLoopFile(pool))) return;
  for (const device of await loopDevicesOf(pool)) await runOk(['losetup', '--detach', device]);
}
