import { isOutOfSpace } from '../block/file-systems.js';
import type { CopySource, Fill, PoolSpec, VolumeRef, VolumeSpec } from '../contract/specs.js';
import { closeVolume, freeVolumePath, volumePath } from '../layout/volume-layout.js';
import { reporting } from '../programs/programs.js';
import { discardStaged } from '../trees/discard-staged.js';
import type { OpenPool, OpenPools } from './open-pools.js';

/** Gives a complete tree its final path. */
type Place = (staged: string) => Promise<void>;

/** Builds trees under temporary names. A tree gets its final name in one step, so a crash leaves a whole tree or none. */
export class TreeStaging {
  constructor(private readonly pools: OpenPools) {}

  /** @param build Creates the tree. @param isAtomic `build` creates it in one step, so it needs no temporary name. */
  async createVolume(
    pool: PoolSpec,
    volume: VolumeSpec,
    signal: AbortSignal,
    build: (open: OpenPool, staged: string) => Promise<void>,
    isAtomic = false,
  ): Promise<void> {
    const open = await this.pools.open(pool);
    const target = await freeVolumePath(pool, volume);
    const staged = isAtomic ? target : this.pools.stagingPath(pool, 'volume');
    signal.throwIfAborted();
    try {
      await build(open, staged);
      signal.throwIfAborted();
      // A custom volume keeps the owner and mode that came with its content.
      if (volume.type !== 'custom') await closeVolume(staged, volume);
      if (!isAtomic) await open.trees.move(staged, target, volume);
    } catch (error) {
      await (isAtomic ? open.trees.discard(staged) : discardStaged(open.trees, staged, this.pools.onProblem));
      throw error;
    }
  }

  /** Copies or fills a tree and passes it to `place`. @param volume Decides the size and format of the tree. */
  async copy(pool: PoolSpec, source: CopySource | Fill, signal: AbortSignal, place: Place, volume?: VolumeSpec): Promise<void> {
    const trees = await this.pools.trees(pool);
    const staged = this.pools.stagingPath(pool, 'copy');
    signal.throwIfAborted();
    try {
      if (typeof source === 'function') {
        await trees.make(staged, volume);
        await source(staged, await trees.disk(staged));
      } else await trees.copy(source, staged, signal, volume);
      await place(staged);
    } catch (error) {
      // The first error tells whether the volume itself needs a recovery.
      await reporting(this.pools.onProblem, `Failed to remove "${staged}". The next start tries again`, () =>
        discardStaged(trees, staged, this.pools.onProblem),
      );
      throw error;
    }
  }

  /** As {@link copy}, into a tree with the size and format of an existing volume. */
  async copyLike(
    pool: PoolSpec,
    { type, diskName, content }: VolumeRef,
    source: CopySource | Fill,
    signal: AbortSignal,
    place: Place,
  ): Promise<void> {
    const trees = await this.pools.trees(pool);
    const path = volumePath(pool, { type, diskName });
    const config = (await trees.formatOf?.(path)) ?? {};
    const volume = { type, diskName, config, ...(content === undefined ? {} : { content }) };
    const reserved = await trees.reservedBytes?.(path);
    if (reserved !== undefined && reserved < Number(config['size'])) {
      try {
        return await this.copy(pool, source, signal, place, { ...volume, config: { ...config, size: String(reserved) } });
      } catch (error) {
        // A snapshot may hold more than its volume does now.
        if (!isOutOfSpace(error)) throw error;
      }
    }
    await this.copy(pool, source, signal, place, volume);
  }
}
