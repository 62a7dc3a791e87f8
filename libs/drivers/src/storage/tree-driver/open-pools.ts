import { join } from 'node:path';
import type { PoolSpec, VolumeRef } from '../contract/specs.js';
import { FOLDERS, FORMER, makeFolder, STAGING, stagingPath } from '../layout/volume-layout.js';
import { type OnProblem, reporting } from '../programs/programs.js';
import type { MountedTrees, TreeBackEnd } from '../trees/back-end.js';
import { ImageCache } from '../trees/image-cache.js';
import type { Trees } from '../trees/trees.js';
import { readdir } from '../../host/lanes/files.js';
import { exists } from '../trees/tree-paths.js';

export interface OpenPool extends MountedTrees {
  readonly images: ImageCache;
  /** The configuration that the trees read. `Pools.update` changes it in place. */
  readonly config: Record<string, string>;
}

/** The pools that this process has mounted and recovered. A pool is opened by its first use. */
export class OpenPools {
  /** Paths of former contents that could not be put back after a crash. Each is the only copy of its volume. */
  readonly stranded = new Set<string>();
  private readonly pools = new Map<string, Promise<OpenPool>>();

  constructor(
    private readonly backEnd: TreeBackEnd,
    readonly onProblem: OnProblem,
  ) {}

  get paths(): string[] {
    return [...this.pools.keys()];
  }

  open(pool: PoolSpec): Promise<OpenPool> {
    let opening = this.pools.get(pool.path);
    if (opening === undefined) {
      opening = this.mount(pool);
      this.pools.set(pool.path, opening);
      // After a failure the next caller tries again.
      opening.catch(() => this.pools.delete(pool.path));
    }
    return opening;
  }

  async trees(pool: PoolSpec): Promise<Trees> {
    return (await this.open(pool)).trees;
  }

  /** See `Trees.locate`. Other pools are not opened for it. */
  async locate(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    if (this.backEnd.showsHeldVolumes === true) await (await this.trees(pool)).locate?.(volume);
  }

  /** The trees of a pool, in which the volume is located. */
  async treesWith(pool: PoolSpec, volume: VolumeRef): Promise<Trees> {
    await this.locate(pool, volume);
    return this.trees(pool);
  }

  /** See `TreeBackEnd.ownRoot`. */
  ownRoot(pool: PoolSpec): string {
    return this.backEnd.ownRoot?.(pool) ?? pool.path;
  }

  stagingPath(pool: PoolSpec, kind: string): string {
    return stagingPath(this.ownRoot(pool), kind);
  }

  /** Ends the background work of a pool, which stays mounted. */
  async close(path: string): Promise<void> {
    const opening = this.pools.get(path);
    if (opening === undefined) return;
    this.pools.delete(path);
    // The caller that opened the pool gets its failure.
    const open = await opening.catch(() => undefined);
    // Spares read the images, and both discard trees into the trash.
    await open?.spares?.stop();
    await open?.images.stop();
    await open?.trash?.stop();
    await open?.stop?.();
  }

  private async mount(pool: PoolSpec): Promise<OpenPool> {
    await makeFolder(pool.path, 0o711);
    const config = { ...pool.config };
    const mounted = await this.backEnd.mount({ ...pool, config }, this.onProblem);
    const ownRoot = this.ownRoot(pool);
    const images = new ImageCache(join(ownRoot, FOLDERS.image), join(ownRoot, STAGING), mounted.trees, this.onProblem);
    await this.putBack(pool, mounted.trees);
    await images.load();
    return { ...mounted, images, config };
  }

  /** A crash between the two renames of a restore leaves a volume only in the directory of former contents. */
  private async putBack(pool: PoolSpec, trees: Trees): Promise<void> {
    const directory = join(this.ownRoot(pool), FORMER);
    for (const name of await readdir(directory)) {
      const dot = name.indexOf('.');
      const volume = join(pool.path, name.slice(0, dot), name.slice(dot + 1));
      if (dot === -1 || (await exists(volume))) continue;
      const former = join(directory, name);
      await reporting(this.onProblem, `Failed to put back "${volume}"`, () => trees.move(former, volume));
      if (await exists(former)) this.stranded.add(former);
      else this.stranded.delete(former);
    }
  }
}
