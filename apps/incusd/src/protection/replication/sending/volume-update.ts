import { messageOf } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import type { CopiedVolume } from '@incus/db/repositories/replication/replicas.repository.js';
import type { DiskView } from '@incus/drivers/disk/disk-view.js';
import { requireNoChildren } from '@incus/drivers/storage/contract/volumes.js';
import { copyBesideDisk } from '@incus/drivers/storage/layout/volume-content.js';
import { FILE_TICK_MS } from '@incus/drivers/storage/transport/doubted-files.js';
import { mkdir, rm } from '@incus/drivers/host/lanes/files.js';
import { clock } from '../../../core/clock.js';
import type { Held } from '../core/protocol.js';
import type { ReplicaLink } from '../core/replica-link.js';
import { TreeSender } from '../core/tree-sender.js';
import type { VolumeTrees } from '../core/volume-trees.js';

/** Passes are repeated while they take longer than this, so that the last one, which the guest waits for, is short. */
const SHORT_PASS_MS = 1_000;
const PASSES_MAX = 3;

export interface UpdateContext {
  readonly link: ReplicaLink;
  readonly mark: string;
  /** Where the files beside a running VM's disk wait for their transfer. */
  readonly scratch: string;
  readonly isRunning: () => boolean;
}

/**
 * Sends one volume as it is at one instant, in three steps: {@link before}, {@link atInstant} and {@link after}.
 *
 * | The volume | Before | At the instant | After |
 * |---|---|---|---|
 * | files, in a pool that clones at once | | clone | stream, or rsync from the clone |
 * | files, in any other pool | rsync | rsync again | |
 * | a disk | | copy the files beside it | these files, and the changed blocks |
 */
export class VolumeUpdate {
  readonly held: Held;
  /** How long the last pass of {@link before} took. */
  lastPassMs = 0;
  private readonly sentSnapshots: Set<number>;
  private sender: TreeSender | undefined;
  private instantMs = 0;
  private hasScratch = false;

  /** @param isCloned The volume is files, in a pool that clones at once. */
  constructor(
    private readonly context: UpdateContext,
    readonly trees: VolumeTrees,
    readonly isCloned: boolean,
  ) {
    this.held = context.link.heldOf(trees.volume.id);
    this.sentSnapshots = new Set(this.held.snapshots);
  }

  /** Whether the receiver has something, after {@link before}, to which a snapshot is only a difference. */
  get hasBase(): boolean {
    return this.held.hasBase || (!this.isCloned && !this.trees.hasDisk);
  }

  async before(): Promise<void> {
    const { trees, context } = this;
    await trees.driver.volumes.activate(trees.pool, trees.live);
    await requireNoChildren({ driver: trees.driver, spec: trees.pool }, trees.live);
    if (this.isCloned) return;
    const sender = (this.sender = await TreeSender.prepare(context.link, trees, trees.path(trees.live)));
    // A stopped VM may have a large saved state.
    if (!trees.hasFiles || (trees.hasDisk && context.isRunning())) return;
    for (let pass = 0; pass === 0 || (pass < PASSES_MAX && this.lastPassMs > SHORT_PASS_MS); pass++) {
      const [settledMs, begunMs] = [clock.nowMs() - FILE_TICK_MS, performance.now()];
      // After a flush, the next write through a memory mapping changes the times of its file again.
      if (context.isRunning()) await trees.replicas.flush(trees.pool, trees.live);
      await sender.files(trees.path(trees.live), { isLive: true, settledMs });
      this.lastPassMs = performance.now() - begunMs;
    }
  }

  /** No guest writes to a volume of files during this. */
  async atInstant(): Promise<void> {
    const { trees, context } = this;
    this.instantMs = clock.nowMs() - FILE_TICK_MS;
    if (this.isCloned) return trees.replicas.capture(trees.pool, trees.live, trees.tree(context.mark), context.link.signal);
    if (!trees.hasFiles) return;
    if (!trees.hasDisk || !context.isRunning())
      return this.sender?.files(trees.path(trees.live), { isLive: false, settledMs: context.isRunning() ? undefined : this.instantMs });
    this.hasScratch = true;
    await rm(context.scratch, { recursive: true, force: true });
    await mkdir(context.scratch, { mode: 0o700 });
    await copyBesideDisk(trees.path(trees.live), context.scratch);
  }

  async after(disk: DiskView | undefined): Promise<void> {
    if (this.isCloned) return this.sendClone();
    if (this.hasScratch) await this.sender?.files(this.context.scratch, { isLive: false, settledMs: this.instantMs });
    invariant(this.trees.hasDisk === (disk !== undefined), 'each disk has a view');
    if (disk !== undefined) await this.sender?.disk(disk);
  }

  /** Sends those that the receiver lacks, newest first: each is a difference to the one before. */
  async snapshots(all: CopiedVolume['snapshots']): Promise<void> {
    const { trees, context } = this;
    for (const { id, name } of all.filter((one) => !this.sentSnapshots.has(one.id)).reverse()) {
      const directory = await trees.driver.snapshots.activate(trees.pool, { ...trees.live, snapshot: name });
      await TreeSender.sendStill(context.link, trees, directory, id);
      await context.link.ask({ do: 'keep', volume: trees.volume.id, snapshot: id });
      this.sentSnapshots.add(id);
    }
  }

  async cleanUp(): Promise<void> {
    if (this.hasScratch) await rm(this.context.scratch, { recursive: true, force: true });
  }

  private async sendClone(): Promise<void> {
    const { trees, held } = this;
    const { link, mark } = this.context;
    const { replicas, pool } = trees;
    const [{ streams }, clone] = [replicas, trees.tree(mark)];
    const id = streams?.format === held.format ? await streams?.idOf(pool, clone) : undefined;
    if (streams === undefined || id === undefined) {
      const sender = await TreeSender.prepare(link, trees, trees.path(clone));
      await sender.files(trees.path(clone), { isLive: false, settledMs: this.instantMs });
      return replicas.remove(pool, clone);
    }
    const earlier = held.streamId === undefined ? undefined : await trees.find(held.mark);
    const base = earlier !== undefined && (await streams.idOf(pool, earlier)) === held.streamId ? earlier : undefined;
    try {
      await link.send({ do: 'stream', volume: trees.volume.id, id, hasBase: base !== undefined }, (order) =>
        streams.send(pool, clone, base, order),
      );
    } catch (error) {
      // The base does not fit, as after the restore of a snapshot on ZFS. Without it, the next update sends everything.
      if (base !== undefined && /Failed (BTRFS|ZFS) (send|receive)/.test(messageOf(error))) await replicas.remove(pool, base);
      throw error;
    }
  }
}
