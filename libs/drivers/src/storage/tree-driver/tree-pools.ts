import { join } from 'node:path';
import { conflict, faultFrom } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import { coded } from '@incus/base/standard-refusal.js';
import { presets, validatePoolConfig } from '../config/volume-config.js';
import type { PoolAnswer, PoolResources, Pools } from '../contract/pools.js';
import type { Config, PoolSpec, SnapshotRef } from '../contract/specs.js';
import { isReplicaName } from '../layout/replica-names.js';
import { CONTENT_FOLDERS, isDirectory, listVolumes, makeFolder, makeFolders, OWN_FOLDERS, volumePath } from '../layout/volume-layout.js';
import { checkPoolRemoval, requireNoVolumes } from '../trees/foreign-objects.js';
import type { Trees } from '../trees/trees.js';
import { readdir } from '../../host/lanes/files.js';
import type { TreeParts } from './tree-parts.js';

export class TreePools implements Pools {
  constructor(private readonly parts: Pick<TreeParts, 'definition' | 'backEnd' | 'pools' | 'files'>) {}

  validate(config: Config): void {
    const { poolKeys, volumeKeys } = this.parts.definition;
    validatePoolConfig(config, { ...poolKeys.rules, ...presets(volumeKeys.rules) });
  }

  async fillConfig(pool: PoolSpec): Promise<Config> {
    return this.parts.backEnd.fill(pool);
  }

  async create(pool: PoolSpec): Promise<Config> {
    const { backEnd } = this.parts;
    if (await isDirectory(pool.path)) throw conflict(`Storage pool directory "${pool.path}" already exists`, coded('name-taken'));
    return Undo.run(async (undo) => {
      await makeFolder(pool.path, 0o711);
      undo.add('remove the pool directory', () => backEnd.removeFolder(pool.path));
      const config = await backEnd.create(pool, undo);
      const created = { ...pool, config };
      undo.add('unmount the pool', async () => {
        await this.close(created);
        await backEnd.clear?.(created);
        await backEnd.unmount(created);
      });
      await this.mount(created);
      return config;
    });
  }

  async update(pool: PoolSpec, before: Config): Promise<void> {
    const { backEnd, pools } = this.parts;
    // Such a pool can be changed even while it cannot be mounted.
    if (backEnd.update === undefined) return;
    const { config } = await pools.open({ ...pool, config: before });
    await backEnd.update(pool, before);
    for (const key of Object.keys(config)) delete config[key];
    Object.assign(config, pool.config);
  }

  async delete(pool: PoolSpec): Promise<void> {
    if (await isDirectory(pool.path)) {
      await this.discardReplicas(pool);
      await this.empty(pool);
    }
    await this.close(pool);
    await this.parts.backEnd.remove(pool);
  }

  async abandon(pool: PoolSpec): Promise<void> {
    if (await this.parts.backEnd.isMade(pool)) await this.empty(pool);
    await this.close(pool);
    await this.parts.backEnd.remove(pool);
  }

  async mount(pool: PoolSpec): Promise<void> {
    await this.parts.pools.open(pool);
  }

  async unmount(pool: PoolSpec): Promise<void> {
    await this.close(pool);
    await this.parts.backEnd.unmount(pool);
  }

  async release(pool: PoolSpec): Promise<void> {
    await this.close(pool);
    await this.parts.backEnd.disown?.(pool);
    await this.parts.backEnd.unmount(pool);
  }

  async boundSnapshots(pool: PoolSpec): Promise<SnapshotRef[]> {
    return (await this.parts.backEnd.boundSnapshots?.(pool)) ?? [];
  }

  async sync(pool: PoolSpec): Promise<void> {
    await (await this.parts.pools.trees(pool)).syncContent?.(pool.path);
  }

  resources(pool: PoolSpec): Promise<PoolResources> {
    return this.parts.backEnd.resources(pool);
  }

  async answers(pool: PoolSpec): Promise<PoolAnswer> {
    return (await this.parts.backEnd.answers?.(pool)) ?? 'yes';
  }

  private async close({ path }: PoolSpec): Promise<void> {
    await this.parts.files.end(path);
    await this.parts.pools.close(path);
  }

  /** A pool that holds anything else is not going to be deleted, and keeps them. */
  private async discardReplicas(pool: PoolSpec): Promise<void> {
    const trees = await this.parts.pools.trees(pool);
    await makeFolders(pool, this.parts.pools.ownRoot(pool));
    const found = await listVolumes(pool);
    if (found.every(({ diskName }) => isReplicaName(diskName))) for (const tree of found) await trees.discard(volumePath(pool, tree));
  }

  /** Mounts the pool and removes our directories from it. @throws Fault `conflict` when it holds volumes or foreign objects */
  private async empty(pool: PoolSpec): Promise<void> {
    const { backEnd, pools } = this.parts;
    const { trees, images } = await pools.open(pool);
    const ownRoot = pools.ownRoot(pool);
    await makeFolders(pool, ownRoot);
    if ((await backEnd.hasOtherMembers?.(pool)) !== true) await requireNoVolumes(pool);
    // Images that are discarded one by one need their final names first. `clear` need not wait for their sync.
    if (backEnd.clear === undefined) await images.settled();
    const [outlivesPool, inBackEnd] = [backEnd.outlivesPool?.(pool) === true, await backEnd.foreignObjects?.(pool)];
    await checkPoolRemoval(trees, pool, { ownRoot, outlivesPool, inBackEnd });
    await pools.close(pool.path);
    try {
      await (backEnd.clear?.(pool) ?? this.discardAll(pool, trees));
    } catch (error) {
      throw faultFrom('Failed to remove the storage pool', error);
    }
  }

  private async discardAll(pool: PoolSpec, trees: Trees): Promise<void> {
    const { backEnd, pools } = this.parts;
    const own = Object.keys(OWN_FOLDERS).map((name) => join(pools.ownRoot(pool), name));
    for (const directory of own) for (const name of await readdir(directory)) await trees.discard(join(directory, name));
    const content = (await backEnd.hasOtherMembers?.(pool)) === true ? [] : Object.keys(CONTENT_FOLDERS);
    for (const directory of [...content.map((name) => join(pool.path, name)), ...own]) await backEnd.removeFolder(directory);
  }
}
