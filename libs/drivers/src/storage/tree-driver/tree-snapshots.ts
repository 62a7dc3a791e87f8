import { invariant } from '@incus/base/invariant.js';
import { ifPresent } from '../../host/files/if-present.js';
import { diskIn } from '../../disk/disk-file.js';
import type { Capture, DiskMark, Draft, MarkedDisk, Snapshots } from '../contract/snapshots.js';
import type { CopySource, Fill, PoolSpec, SnapshotRef, VolumeRef } from '../contract/specs.js';
import { alreadyThere, snapshotPath, snapshotsPath, volumePath } from '../layout/volume-layout.js';
import { mountsIn, refuseForeign } from '../trees/foreign-objects.js';
import { cloneBriefly } from '../trees/trees.js';
import { chmod, mkdir, readdir } from '../../host/lanes/files.js';
import { discardStaged } from '../trees/discard-staged.js';
import type { TreeParts } from './tree-parts.js';
import { exists, removeIfEmpty } from '../trees/tree-paths.js';

/** Mode of the directory of an instance's volume: only root and the container itself can enter it. */
const CLOSED = 0o100;

const hasDisk = ({ type, content = 'filesystem' }: VolumeRef): boolean => type === 'virtual-machine' || content !== 'filesystem';

/** Snapshots are whole trees at TYPE-snapshots/VOLUME/SNAPSHOT. Like volumes, they appear and disappear in one step. */
export class TreeSnapshots implements Snapshots {
  constructor(private readonly parts: Pick<TreeParts, 'pools' | 'staging' | 'restores' | 'files' | 'check'>) {}

  directory(pool: PoolSpec, volume: VolumeRef): string {
    return snapshotsPath(pool, volume);
  }

  path(pool: PoolSpec, snapshot: SnapshotRef): string {
    return snapshotPath(pool, snapshot);
  }

  async activate(pool: PoolSpec, snapshot: SnapshotRef): Promise<string> {
    const path = snapshotPath(pool, snapshot);
    await (await this.parts.pools.treesWith(pool, snapshot)).reach(path);
    return path;
  }

  async list(pool: PoolSpec, volume: VolumeRef): Promise<string[]> {
    await this.parts.pools.locate(pool, volume);
    return ((await ifPresent(readdir(snapshotsPath(pool, volume)))) ?? []).sort();
  }

  async create(pool: PoolSpec, snapshot: SnapshotRef, signal: AbortSignal, given?: CopySource | Fill): Promise<void> {
    const { pools, staging, check } = this.parts;
    const { type, diskName } = snapshot;
    const source = given ?? { pool, from: { type, diskName } };
    const target = snapshotPath(pool, snapshot);
    await pools.locate(pool, snapshot);
    if (await exists(target)) throw alreadyThere('Snapshot', pool, target);
    signal.throwIfAborted();
    const trees = await pools.trees(pool);
    const directory = snapshotsPath(pool, snapshot);
    await mkdir(directory, { recursive: true, mode: 0o700 });
    try {
      if (typeof source !== 'function' && (await trees.freeze(source, target))) return;
      const place = async (staged: string): Promise<void> => {
        if (typeof source === 'function' && type !== 'custom') await chmod(staged, CLOSED);
        await trees.move(staged, target);
      };
      const content: CopySource | Fill =
        typeof source === 'function' ? (path, disk) => check.fill(pool, snapshot, path, disk, source) : source;
      await staging.copyLike(pool, snapshot, content, signal, place);
    } catch (error) {
      await removeIfEmpty(directory);
      throw error;
    }
    // A sealed tree cannot be moved to a different directory, so this comes last. A crash before it leaves the snapshot writable.
    await trees.seal(target);
  }

  async draft(pool: PoolSpec, source: CopySource, signal: AbortSignal): Promise<Draft | undefined> {
    // A disk in use always changes, and would be copied twice.
    if (hasDisk(source.from)) return undefined;
    return (await this.parts.pools.trees(pool)).draft?.(source, this.parts.pools.stagingPath(pool, 'copy'), signal);
  }

  async areAtomic(pool: PoolSpec): Promise<boolean> {
    return (await this.parts.pools.trees(pool)).snapshotsAtomically === true;
  }

  async capture(pool: PoolSpec, volume: VolumeRef, signal: AbortSignal): Promise<Capture | undefined> {
    const trees = await this.parts.pools.trees(pool);
    if (!trees.clonesAtOnce) return undefined;
    const [source, path] = [volumePath(pool, volume), this.parts.pools.stagingPath(pool, 'capture')];
    const release = (): Promise<void> => discardStaged(trees, path, this.parts.pools.onProblem);
    try {
      await trees.activate?.(source);
      await trees.reach(source);
      await cloneBriefly(trees, source, path, signal);
      return { path, disk: hasDisk(volume) ? await diskIn(path) : undefined, release };
    } catch (error) {
      await release();
      throw error;
    }
  }

  async captureByCopy(pool: PoolSpec, volume: VolumeRef, signal: AbortSignal): Promise<Omit<Capture, 'disk'>> {
    const { pools, staging } = this.parts;
    const trees = await pools.trees(pool);
    let path = '';
    await staging.copyLike(pool, volume, { pool, from: volume }, signal, async (staged) => void (path = staged));
    return { path, release: () => discardStaged(trees, path, pools.onProblem) };
  }

  async mark(pool: PoolSpec, volume: VolumeRef, order: DiskMark): Promise<MarkedDisk> {
    const trees = await this.parts.pools.trees(pool);
    invariant(trees.mark !== undefined, 'the pool tracks changes');
    return trees.mark(volumePath(pool, volume), order);
  }

  async canCapture(pool: PoolSpec): Promise<boolean> {
    return (await this.parts.pools.trees(pool)).clonesAtOnce;
  }

  async rename(pool: PoolSpec, from: SnapshotRef, newName: string): Promise<void> {
    const target = snapshotPath(pool, { ...from, snapshot: newName });
    await this.parts.pools.locate(pool, from);
    if (await exists(target)) throw alreadyThere('Snapshot', pool, target);
    const trees = await this.parts.pools.trees(pool);
    refuseForeign(`rename snapshot "${from.diskName}/${from.snapshot}"`, await mountsIn([snapshotPath(pool, from)], trees));
    await this.parts.files.end(snapshotPath(pool, from));
    await trees.move(snapshotPath(pool, from), target);
  }

  async rewrite(pool: PoolSpec, snapshot: SnapshotRef, work: (directory: string) => Promise<void>): Promise<void> {
    await (await this.parts.pools.trees(pool)).rewrite(snapshotPath(pool, snapshot), work);
  }

  async delete(pool: PoolSpec, snapshot: SnapshotRef): Promise<void> {
    const trees = await this.parts.pools.treesWith(pool, snapshot);
    await this.parts.files.end(snapshotPath(pool, snapshot));
    await trees.discard(snapshotPath(pool, snapshot));
    await removeIfEmpty(snapshotsPath(pool, snapshot));
  }

  restore(pool: PoolSpec, snapshot: SnapshotRef, signal: AbortSignal): Promise<void> {
    return this.parts.restores.restore(pool, snapshot, signal);
  }
}
