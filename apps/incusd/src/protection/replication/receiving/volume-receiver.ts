import { invalid } from '@incus/base/fault.js';
import { bytesOfDisk, diskBytesIn, requireDisk, ROUNDING_BYTES } from '@incus/drivers/disk/disk-file.js';
import type { ReplicaOrder } from '@incus/drivers/storage/contract/replicas.js';
import type { VolumeRef, VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { copyCells, receiveBlocks } from '@incus/drivers/storage/transport/block-sync.js';
import type { Answer, Base, CommandOf, Held } from '../core/protocol.js';
import type { Spare } from '../core/spares.js';
import { DIVERGED, snapshotLabel, type VolumeTrees } from '../core/volume-trees.js';

export interface Reception {
  readonly trees: VolumeTrees;
  /** The keys and the size of the volume. */
  readonly spec: VolumeSpec;
  /** Of the state that arrives. */
  readonly mark: string;
  /** The state that this member has: its copy, or the one that a failover took. */
  readonly held: { readonly mark: string; readonly settledMs: number | undefined };
  /** Undefined for a rescue, which starts from the volume itself and keeps no spare. */
  readonly spares: Map<number, Spare> | undefined;
  readonly order: ReplicaOrder;
}

/** Builds the new state of one volume, and its missing snapshots, as trees of their own. The copy is never written to. */
export class VolumeReceiver {
  /** The tree that is being filled; a spare if the update fails. */
  private readonly work: Spare;
  private isComplete = false;
  private hasContent = false;
  /** The trees that began empty and have no files yet, by the ID of their snapshot. */
  private readonly empty = new Set<number | undefined>();
  private lastSnapshot: VolumeRef | undefined;
  /** Whether the copy can serve as the spare once the new state is committed. */
  private followsCopy = false;

  constructor(private readonly reception: Reception) {
    this.work = { label: reception.mark, follows: reception.held.mark, cells: new Set(), settledMs: undefined };
  }

  get settledMs(): number | undefined {
    return this.work.settledMs;
  }

  /** @param snapshots The IDs of the volume's snapshots. */
  async describe(snapshots: readonly number[]): Promise<Held> {
    const { trees, held } = this.reception;
    const [copy, { streams }] = [await trees.find(held.mark), trees.replicas];
    return {
      volume: trees.volume.id,
      mark: copy === undefined ? '' : held.mark,
      hasBase: (copy ?? (await trees.find(DIVERGED))) !== undefined,
      snapshots: await this.presentOf(snapshots),
      format: streams?.format,
      streamId: copy === undefined || trees.hasDisk ? undefined : await streams?.idOf(trees.pool, copy),
    };
  }

  async presentOf(snapshots: readonly number[]): Promise<number[]> {
    const found = await Promise.all(snapshots.map((id) => this.reception.trees.find(snapshotLabel(id))));
    return snapshots.filter((_id, index) => found[index] !== undefined);
  }

  async prepare({ snapshot, diskBytes }: CommandOf<'prepare'>): Promise<Base> {
    const { trees, held, spares } = this.reception;
    const copy = await this.fitting(await trees.find(held.mark), diskBytes);
    if (snapshot === undefined && (await this.takeSpare(copy))) return copy === undefined ? 'other' : 'mark';
    const near = snapshot === undefined ? undefined : (this.lastSnapshot ?? (this.hasContent ? this.treeOf(undefined) : undefined));
    const far = spares === undefined ? await this.liveBase() : await trees.find(DIVERGED);
    const base = (await this.fitting(near, diskBytes)) ?? copy ?? (await this.fitting(far, diskBytes));
    await trees.replicas.create(trees.pool, this.treeOf(snapshot), { base, diskBytes, signal: this.reception.order.signal });
    if (base === undefined) this.empty.add(snapshot);
    if (snapshot !== undefined) return base === undefined ? 'none' : 'other';
    this.work.settledMs = base === copy && copy !== undefined ? held.settledMs : undefined;
    await this.keepAsSpare(copy);
    return base === undefined ? 'none' : base === copy ? 'mark' : 'other';
  }

  /** @param ready Tells the sender to begin. */
  async files({ snapshot, isLive, settledMs, replacedAtMs }: CommandOf<'files'>, ready: (answer: Answer) => Promise<void>): Promise<void> {
    const { trees, order } = this.reception;
    // The times of files tell what has changed only if the tree has an earlier state of the same content.
    const knownMs = snapshot === undefined ? this.work.settledMs : undefined;
    const doubtedFromMs = knownMs !== undefined && knownMs > replacedAtMs ? knownMs : undefined;
    const byChecksum = !this.empty.delete(snapshot) && doubtedFromMs === undefined;
    await ready({ doubtedFromMs, byChecksum });
    await trees.replicas.receiveFiles(trees.pool, this.treeOf(snapshot), { ...order, isLive, doubtedFromMs, byChecksum });
    if (snapshot !== undefined) return;
    this.work.settledMs = settledMs ?? doubtedFromMs;
    if (!trees.hasDisk) [this.hasContent, this.isComplete] = [true, !isLive];
    // Now, so that little is left to write while a moving instance is stopped.
    if (isLive) await trees.replicas.flush(trees.pool, this.treeOf(snapshot));
  }

  async disk({ snapshot, bytes, mode }: CommandOf<'disk'>): Promise<void> {
    const { trees, order } = this.reception;
    const [tree, isVolume] = [this.treeOf(snapshot), snapshot === undefined];
    const [disk, before] = [await trees.replicas.disk(trees.pool, tree), await diskBytesIn(trees.path(tree))];
    if (disk.file !== undefined) await disk.cut(bytes);
    const path = disk.file ?? (await disk.fit(bytes));
    if (isVolume && (await bytesOfDisk(path)) !== before) this.dropSpare();
    await receiveBlocks(path, bytes, { ...order, mode }, (cell) => void (isVolume && this.followsCopy && this.work.cells.add(cell)));
    if (isVolume) [this.hasContent, this.isComplete] = [true, true];
  }

  async stream({ id, hasBase }: CommandOf<'stream'>): Promise<void> {
    const { trees, held, order } = this.reception;
    const [{ streams }, tree] = [trees.replicas, this.treeOf(undefined)];
    await streams?.receive(trees.pool, tree, hasBase ? trees.tree(held.mark) : undefined, order);
    if ((await streams?.idOf(trees.pool, tree)) !== id) throw invalid('The received volume is not the one that was sent');
    [this.hasContent, this.isComplete] = [true, true];
  }

  /** The tree of a snapshot gets its label when it is complete and on stable storage. */
  async keep(snapshot: number): Promise<void> {
    const { trees } = this.reception;
    await trees.replicas.flush(trees.pool, this.treeOf(snapshot));
    this.lastSnapshot = trees.tree(snapshotLabel(snapshot));
    await trees.replicas.rename(trees.pool, this.treeOf(snapshot), this.lastSnapshot);
  }

  /** Call before the commit. From here on the new state may be the copy, so it is no spare. */
  async finish(): Promise<void> {
    const { trees, spares } = this.reception;
    if (!this.isComplete) throw invalid(`Volume "${trees.volume.name}" was not sent`);
    await trees.replicas.flush(trees.pool, this.treeOf(undefined));
    spares?.delete(trees.volume.id);
  }

  /** Call after the commit: the former copy differs from the new one in the same cells as before. */
  committed(): void {
    const { trees, spares, held, mark } = this.reception;
    if (this.followsCopy)
      spares?.set(trees.volume.id, { label: held.mark, follows: mark, cells: this.work.cells, settledMs: held.settledMs });
  }

  private treeOf(snapshot: number | undefined): VolumeSpec {
    const { trees, spec, mark } = this.reception;
    return { ...spec, ...trees.tree(snapshot === undefined ? mark : `${mark}w${snapshot}`) };
  }

  /** A disk can grow, but not shrink. */
  private async fitting(tree: VolumeRef | undefined, diskBytes: number | undefined): Promise<VolumeRef | undefined> {
    if (tree === undefined || diskBytes === undefined) return tree;
    return (await diskBytesIn(this.reception.trees.path(tree))) - diskBytes < ROUNDING_BYTES ? tree : undefined;
  }

  /** Files that a guest is changing cannot be copied one by one. */
  private async liveBase(): Promise<VolumeRef | undefined> {
    const { replicas, pool, live } = this.reception.trees;
    return (await replicas.clonesAtOnce(pool)) ? live : undefined;
  }

  private async takeSpare(copy: VolumeRef | undefined): Promise<boolean> {
    const { trees, spares, held, order } = this.reception;
    const spare = spares?.get(trees.volume.id);
    const tree = spare?.follows === held.mark ? await trees.find(spare.label) : undefined;
    if (spare === undefined || tree === undefined || (trees.hasDisk && copy === undefined)) return false;
    if (trees.hasDisk && copy !== undefined)
      await copyCells(await requireDisk(trees.path(copy)), await requireDisk(trees.path(tree)), spare.cells, order.signal);
    await trees.replicas.rename(trees.pool, tree, this.treeOf(undefined));
    this.work.settledMs = spare.settledMs;
    await this.keepAsSpare(copy);
    return true;
  }

  private async keepAsSpare(copy: VolumeRef | undefined): Promise<void> {
    const { trees, spares } = this.reception;
    if (await trees.replicas.clonesAtOnce(trees.pool)) return;
    this.followsCopy = copy !== undefined;
    if (this.followsCopy || !trees.hasDisk) spares?.set(trees.volume.id, this.work);
    else this.dropSpare();
  }

  private dropSpare(): void {
    this.followsCopy = false;
    this.reception.spares?.delete(this.reception.trees.volume.id);
  }
}
