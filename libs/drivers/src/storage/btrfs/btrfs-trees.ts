import { join, relative } from 'node:path';
import type { CopySource, PoolSpec, VolumeSpec } from '../contract/specs.js';
import { fileDisk, type VolumeDisk } from '../../disk/disk-file.js';
import { type Copier, copyVolume } from '../trees/tree-copy.js';
import { foreignEntry, refuseForeign, requireNoMounts } from '../trees/foreign-objects.js';
import type { ForeignObject, Trees } from '../trees/trees.js';
import { sourcePath, stagingPath, TRASH } from '../layout/volume-layout.js';
import { foreignSubvolume, foreignSubvolumes } from './foreign-subvolumes.js';
import {
  cloneSubvolume,
  copySubvolume,
  createSubvolume,
  hasNested,
  isReadOnly,
  isSubvolume,
  removeSubvolume,
  setReadOnly,
  snapshotSubvolume,
} from './subvolumes.js';
import { transferSubvolume } from './transfer.js';
import { renameDurably, syncPool } from '../trees/durable.js';
import { chmod, rename } from '../../host/lanes/files.js';

/** Trees of one pool as subvolumes. */
export class BtrfsTrees implements Trees {
  constructor(
    private readonly pool: PoolSpec,
    private readonly copier: Copier,
  ) {}

  async make(path: string): Promise<void> {
    await createSubvolume(path);
    await chmod(path, 0o700);
  }

  async disk(path: string): Promise<VolumeDisk> {
    return fileDisk(path);
  }

  makeApart(path: string): Promise<void> {
    return this.make(path);
  }

  async copy(source: CopySource, path: string, signal: AbortSignal): Promise<void> {
    const from = sourcePath(source);
    signal.throwIfAborted();
    if (this.holds(source)) return copySubvolume(from, path);
    if (source.pool.driver === this.pool.driver && (await isSubvolume(from))) {
      const places = { source: placeIn(source.pool), target: placeIn(this.pool) };
      return transferSubvolume(from, path, places, signal);
    }
    await this.make(path);
    await copyVolume(this.copier, from, path, signal);
  }

  readonly clonesAtOnce = true;

  async clone(from: string, path: string): Promise<void> {
    await copySubvolume(from, path);
  }

  async isOneSubvolume(path: string): Promise<boolean> {
    return (await isSubvolume(path)) && !(await hasNested(path));
  }

  /** A clone of an unpacked image: nothing is nested in one. */
  async cloneImage(image: string, path: string): Promise<void> {
    await cloneSubvolume(image, path);
  }

  async move(from: string, to: string, newVolume?: VolumeSpec): Promise<void> {
    await (newVolume === undefined ? renameDurably(from, to) : rename(from, to));
  }

  syncContent(poolPath: string): Promise<void> {
    return syncPool(poolPath);
  }

  async reach(): Promise<void> {}

  async freeze(source: CopySource, path: string): Promise<boolean> {
    if (!this.holds(source) || (await hasNested(sourcePath(source)))) return false;
    await snapshotSubvolume(sourcePath(source), path, { readonly: true });
    return true;
  }

  async seal(path: string): Promise<void> {
    await setReadOnly(path, true);
  }

  async rewrite(path: string, work: (path: string) => Promise<void>): Promise<void> {
    const isSealed = (await isSubvolume(path)) && (await isReadOnly(path));
    if (isSealed) await setReadOnly(path, false);
    await work(path);
    if (isSealed) await this.seal(path);
  }

  async foreignObjects(paths: readonly string[]): Promise<ForeignObject[]> {
    const found: ForeignObject[] = [];
    for (const path of paths) found.push(...(await foreignSubvolumes(path)));
    return found;
  }

  async asForeign(path: string): Promise<ForeignObject[]> {
    return [(await isSubvolume(path)) ? foreignSubvolume(path) : foreignEntry(path)];
  }

  async discard(path: string): Promise<void> {
    await requireNoMounts(path);
    const check = async (): Promise<void> => refuseForeign(`remove "${relative(this.pool.path, path)}"`, await foreignSubvolumes(path));
    await removeSubvolume(path, join(this.pool.path, TRASH), check);
  }

  private holds(source: CopySource): boolean {
    return source.pool.path === this.pool.path;
  }
}

const placeIn = (pool: PoolSpec): { readonly staged: string; readonly trash: string } => ({
  staged: stagingPath(pool.path, 'transfer'),
  trash: join(pool.path, TRASH),
});
