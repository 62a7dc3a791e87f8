import { Fault, notFound } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { CopySource, Fill, PoolSpec, SnapshotRef, VolumeRef, VolumeSpec } from '../contract/specs.js';
import type { ContentCheck } from '../layout/content-check.js';
import { makeEmptyContent } from '../layout/volume-content.js';
import { closeVolume, disksOf, formerPath, isDirectory, snapshotPath, volumePath } from '../layout/volume-layout.js';
import { limitInAdvance } from '../trees/back-end.js';
import { checkChange } from '../trees/foreign-objects.js';
import { isPresent } from '../../host/lanes/files.js';
import type { OpenPools } from './open-pools.js';
import { exists } from '../trees/tree-paths.js';
import type { TreeStaging } from './tree-staging.js';
import type { VolumeFileServers } from './volume-file-servers.js';

/**
 * Replaces the content of a volume for a restore, refresh or rebuild. The old tree moves to `.former`, where it waits for {@link finish}
 * or {@link undo}, and a complete new tree takes its path.
 */
export class TreeRestores {
  private readonly startedAtMs = Date.now();
  /** By the path of the volume. */
  private readonly replacedAt = new Map<string, number>();

  constructor(
    private readonly pools: OpenPools,
    private readonly staging: TreeStaging,
    private readonly files: VolumeFileServers,
    private readonly check: ContentCheck,
  ) {}

  restore(pool: PoolSpec, snapshot: SnapshotRef, signal: AbortSignal): Promise<void> {
    return this.keepingLimit(pool, snapshot, async () => {
      if (!(await isDirectory(snapshotPath(pool, snapshot)))) throw notFound('Snapshot not found', coded('missing snapshot'));
      if ((await this.pools.trees(pool)).rollBack === undefined)
        await this.copyOver(pool, snapshot, { pool, from: snapshot }, signal, 'restore');
      else await this.rollBack(pool, snapshot);
    });
  }

  replace(pool: PoolSpec, volume: VolumeRef, source: CopySource, signal: AbortSignal): Promise<void> {
    return this.keepingLimit(pool, volume, () => this.copyOver(pool, volume, source, signal, 'replace'));
  }

  async empty(pool: PoolSpec, volume: VolumeSpec, signal: AbortSignal): Promise<void> {
    const open = await this.pools.open(pool);
    await this.requireFinished(pool, volume);
    await checkChange(open.trees, pool, volume, { action: 'replace' });
    const fill: Fill = async (staged, disk) => {
      await limitInAdvance(open, staged, volume);
      await closeVolume(staged, volume);
      await makeEmptyContent(volume)(staged, disk);
    };
    await this.staging.copy(pool, fill, signal, (staged) => this.exchange(pool, volume, staged), volume);
  }

  /** Replaces the volume's tree by one that was received. */
  async swap(pool: PoolSpec, volume: VolumeRef, staged: string): Promise<void> {
    await this.requireFinished(pool, volume);
    // A long transfer would never finish if each snapshot that a tool like sanoid takes during it blocked the swap.
    await checkChange(await this.pools.trees(pool), pool, volume, { action: 'replace', setsAside: true });
    await this.exchange(pool, volume, staged);
  }

  /** See `Replicas.replacedAtMs`. Restores before the daemon's start are unknown, but plain copies of files have a new ctime anyway. */
  async replacedAtMs(pool: PoolSpec, volume: VolumeRef): Promise<number> {
    const { clonesAtOnce, areMounts = false } = await this.pools.trees(pool);
    return this.replacedAt.get(volumePath(pool, volume)) ?? (clonesAtOnce || areMounts ? this.startedAtMs : 0);
  }

  async finish(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    const trees = await this.pools.treesWith(pool, volume);
    const former = this.formerPath(pool, volume);
    if (this.pools.stranded.has(former))
      throw new Fault('internal', `Volume "${volume.diskName}" was not put back after an interrupted restore`);
    // After a restore that failed both ways, the former content is the only one.
    if ((await exists(former)) && !(await exists(volumePath(pool, volume)))) return this.undo(pool, volume);
    await trees.discard(former);
  }

  /** Before the volume is deleted: a recovery would bring its former content back as a volume without a row. */
  async abandon(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    if ((await this.hasFormer(pool, volume)) && !this.pools.stranded.has(this.formerPath(pool, volume))) await this.finish(pool, volume);
  }

  async undo(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    await this.pools.locate(pool, volume);
    const former = this.formerPath(pool, volume);
    if (!(await exists(former))) return;
    const trees = await this.pools.trees(pool);
    const path = volumePath(pool, volume);
    await trees.discard(path);
    await trees.move(former, path);
    this.replacedAt.set(path, Date.now());
    this.pools.stranded.delete(former);
  }

  private async copyOver(
    pool: PoolSpec,
    target: VolumeRef,
    source: CopySource,
    signal: AbortSignal,
    action: 'replace' | 'restore',
  ): Promise<void> {
    await this.requireFinished(pool, target);
    await checkChange(await this.pools.trees(pool), pool, target, { action });
    const place = async (staged: string): Promise<void> => {
      await this.check.admit(pool, target, staged, 'pool');
      await this.exchange(pool, target, staged);
    };
    if (source.pool.path === pool.path) await this.staging.copy(pool, source, signal, place);
    else await this.staging.copyLike(pool, target, source, signal, place);
  }

  private async rollBack(pool: PoolSpec, snapshot: SnapshotRef): Promise<void> {
    const trees = await this.pools.trees(pool);
    await this.requireFinished(pool, snapshot);
    await checkChange(trees, pool, snapshot, { action: 'restore' });
    await this.withFormer(pool, snapshot, async (path) => trees.rollBack?.(snapshotPath(pool, snapshot), path));
    await this.orUndo(pool, snapshot, () => this.check.admit(pool, snapshot, volumePath(pool, snapshot), 'pool'));
  }

  /** If the way back fails too, the error says so, and the daemon keeps its record of the restore. */
  private async orUndo(pool: PoolSpec, volume: VolumeRef, step: () => Promise<unknown>): Promise<void> {
    await Undo.run((undo) => {
      undo.add('put the previous content back', () => this.undo(pool, volume));
      return step();
    });
  }

  private async exchange(pool: PoolSpec, volume: VolumeRef, staged: string): Promise<void> {
    const trees = await this.pools.trees(pool);
    await trees.carrySettings?.(volumePath(pool, volume), staged);
    // The former content is deleted next.
    await trees.syncContent?.(pool.path);
    await this.withFormer(pool, volume, (path) => trees.move(staged, path));
  }

  /** Moves the volume's tree to its former place, and has `fill` put a new one at its path. */
  private async withFormer(pool: PoolSpec, volume: VolumeRef, fill: (path: string) => Promise<void>): Promise<void> {
    const [former, path] = [this.formerPath(pool, volume), volumePath(pool, volume)];
    const trees = await this.pools.trees(pool);
    await this.files.end(path);
    await this.orUndo(pool, volume, async () => {
      await trees.move(path, former);
      await fill(path);
      this.replacedAt.set(path, Date.now());
    });
  }

  /** Applies the volume's quota and keys to its new tree, which starts without them. */
  private async keepingLimit(pool: PoolSpec, volume: VolumeRef, work: () => Promise<void>): Promise<void> {
    const { limits } = await this.pools.open(pool);
    await this.pools.locate(pool, volume);
    if (limits === undefined) return work();
    const path = volumePath(pool, volume);
    const bytes = await limits.limitOf(path);
    await work();
    const stored = pool.storedVolume?.(volume);
    await this.orUndo(pool, volume, async () => {
      if (stored !== undefined) await limits.configure?.(path, stored);
      if (bytes !== undefined && bytes !== (await limits.limitOf(path))) await limits.limit(path, bytes, stored);
    });
  }

  /** The former content of an earlier restore may be the only good copy. The next start of the daemon decides which one stays. */
  private async requireFinished(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    await this.pools.locate(pool, volume);
    const former = this.formerPath(pool, volume);
    if (await this.hasFormer(pool, volume))
      throw new Fault('internal', 'An earlier restore was not finished; restart the daemon', { former });
  }

  /** A removal that failed may have left only the disk. */
  private async hasFormer(pool: PoolSpec, volume: VolumeRef): Promise<boolean> {
    return (await isPresent(this.formerPath(pool, volume))) || (await isPresent(formerPath(disksOf(pool).path, volume)));
  }

  private formerPath(pool: PoolSpec, volume: VolumeRef): string {
    return formerPath(this.pools.ownRoot(pool), volume);
  }
}
