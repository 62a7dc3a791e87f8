import { fileDisk } from '../../disk/disk-file.js';
import { sizeOf } from '../config/volume-config.js';
import type { CopySource, Fill, PoolSpec, VolumeRef, VolumeSpec } from '../contract/specs.js';
import type { ContentCheck } from '../layout/content-check.js';
import { alreadyThere, initialOwner, volumePath } from '../layout/volume-layout.js';
import type { Copier } from '../trees/tree-copy.js';
import type { CephfsFiles } from './cephfs-files.js';
import { contentPath, requireSupported } from './cephfs-layout.js';
import type { ContentChanges } from './content-changes.js';
import type { MountedPools } from './mounted-pools.js';
import { addLink, pruneLinks } from './snapshot-links.js';

/** Builds the content of volumes and snapshots in the staging area. */
export class NewTrees {
  constructor(
    private readonly pools: MountedPools,
    private readonly changes: ContentChanges,
    private readonly copier: Copier,
    private readonly check: ContentCheck,
  ) {}

  /**
   * Creates a whole volume or none, and flushes it: a move deletes its source next. `build` gets an empty directory with the volume's owner and mode.
   * @param snapshots The names of those that `build` takes.
   */
  async createVolume(
    pool: PoolSpec,
    volume: VolumeSpec,
    { signal, snapshots = [] }: { readonly signal: AbortSignal; readonly snapshots?: readonly string[] },
    build: (staged: string, limit: () => Promise<void>, files: CephfsFiles) => Promise<void>,
  ): Promise<void> {
    requireSupported(volume);
    const { files, staging } = await this.pools.open(pool);
    if (await files.exists(volumePath(pool, volume))) throw alreadyThere('Volume', pool, volumePath(pool, volume));
    signal.throwIfAborted();
    await staging.with(async (staged) => {
      await files.ensureDirectory(staged, initialOwner(volume));
      const bytes = sizeOf(volume.config);
      await build(staged, async () => (bytes === undefined ? undefined : files.setQuota(staged, bytes)), files);
      await files.flush(staged);
      signal.throwIfAborted();
      await this.changes.naming(pool, volume, async (path) => {
        try {
          for (const snapshot of snapshots) await addLink(files, pool, { ...volume, snapshot });
          await files.move(staged, path);
          await files.flush(path).catch(async (error: unknown) => {
            await staging.discard(path);
            throw error;
          });
        } catch (error) {
          await pruneLinks(files, pool, volume);
          throw error;
        }
      });
    });
  }

  async copyInto(pool: PoolSpec, volume: VolumeRef, source: CopySource, staged: string, signal: AbortSignal): Promise<void> {
    await this.copier.copy(contentPath(source), staged, { signal });
    await this.check.admit(pool, volume, staged, 'pool');
  }

  /** Runs `work` with a tree that has the content and that no process changes: rsync walks by path, and would follow a new link. */
  async still(
    pool: PoolSpec,
    volume: VolumeRef,
    source: CopySource | Fill,
    signal: AbortSignal,
    work: (tree: string) => Promise<void>,
  ): Promise<void> {
    if (typeof source !== 'function' && 'snapshot' in source.from) return work(contentPath(source));
    await (await this.pools.open(pool)).staging.with(async (staged) => {
      if (typeof source === 'function') await this.check.fill(pool, volume, staged, fileDisk(staged), source);
      else await this.copyInto(pool, volume, source, staged, signal);
      await work(staged);
    });
  }
}
