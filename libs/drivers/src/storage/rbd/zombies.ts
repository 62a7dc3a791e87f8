import { within } from '@incus/base/within.js';
import { type OnProblem } from '../programs/programs.js';
import type { ImageLocks } from './image-locks.js';
import type { OsdPool } from './osd-pool.js';
import { isOwnSnapshot, isZombieImage, isZombieSnapshot, newZombieImage, newZombieSnapshot } from './rbd-names.js';

/** Ceph removes no image while it counts a client that has died, which it does for 30 s. */
const RETRY_PAUSES_MS: readonly number[] = [40_000, 600_000, 3600_000];
const STOP_MS = 2_000;

/**
 * Removes images and snapshots. As in Incus, one that has clones is renamed to a zombie and goes with the last of them. Here every
 * image becomes a zombie first, which takes one step, and its data is removed in the background. Snapshots and clones of other
 * programs keep it.
 */
export class Zombies {
  private queue: Promise<void> = Promise.resolve();
  private readonly queued = new Set<string>();
  /** Zombie snapshots that are about to get their clone. */
  private readonly pinned = new Set<string>();
  private readonly stopped = new AbortController();

  constructor(
    private readonly osd: OsdPool,
    private readonly locks: ImageLocks,
    private readonly onProblem: OnProblem,
  ) {}

  /** The image is not mapped here. It need not exist. */
  async retireImage(image: string): Promise<void> {
    const zombie = newZombieImage(image);
    if (await this.osd.renameIfPresent(image, zombie)) this.collectLater(zombie);
  }

  async retireSnapshot(image: string, snapshot: string): Promise<void> {
    if (await this.osd.removeSnapshot(`${image}@${snapshot}`)) return;
    await this.osd.renameSnapshot(image, snapshot, newZombieSnapshot());
    this.collectLater(image);
  }

  /** Gives `clone` a snapshot of the image as it is now, which goes with its clones. */
  async withSnapshot(image: string, clone: (snapshot: string) => Promise<void>): Promise<void> {
    const name = newZombieSnapshot();
    this.pinned.add(name);
    try {
      await this.osd.snapshot(image, name);
      await clone(`${image}@${name}`);
    } catch (error) {
      this.collectLater(image);
      throw error;
    } finally {
      this.pinned.delete(name);
    }
  }

  collectLater(image: string, pausesMs = RETRY_PAUSES_MS): void {
    if (this.queued.has(image)) return;
    this.queued.add(image);
    const { signal } = this.stopped;
    this.queue = this.queue.then(async () => {
      this.queued.delete(image);
      try {
        if (!signal.aborted) await this.collect(image);
      } catch (error) {
        if (signal.aborted) return;
        const [pauseMs, ...later] = pausesMs;
        if (pauseMs !== undefined) setTimeout(() => this.collectLater(image, later), pauseMs).unref();
        const next = pauseMs === undefined ? 'The next start tries again' : `Retrying in ${pauseMs / 1000} s`;
        this.onProblem(`Failed to free the space of RBD image "${image}". ${next}`, error);
      }
    });
  }

  /** Removes the zombie snapshots of an image that have no clones, then the image if it is a zombie, and then does so with its parent. */
  async collect(image: string): Promise<void> {
    const isZombie = isZombieImage(image);
    if ((await this.dropSnapshots(image, isZombie)) && isZombie) await this.remove(image);
  }

  /**
   * For a full pool, where a rename would wait for room. Removes the image at once, unless it has clones or foreign snapshots.
   * @param fence Ends the image's clients: Ceph removes no image that is open.
   */
  async removeNow(image: string, fence: () => Promise<void>): Promise<boolean> {
    if (!(await this.dropSnapshots(image, true))) return false;
    await fence();
    await this.remove(image);
    return true;
  }

  /** @param isDeleted All of its own snapshots go, and not only the zombies. @returns Whether the image exists, and has none left */
  private async dropSnapshots(image: string, isDeleted: boolean): Promise<boolean> {
    const snapshots = await this.osd.snapshots(image);
    let isBare = snapshots !== undefined;
    for (const { name, protected: isProtected } of snapshots ?? []) {
      const snapshot = `${image}@${name}`;
      const isDead = (isDeleted ? isOwnSnapshot(name) : isZombieSnapshot(name)) && !this.pinned.has(name);
      const isFree = isDead && (isProtected === 'false' || (!(await this.osd.hasClones(snapshot)) && (await this.osd.unprotect(snapshot))));
      if (!isFree || !(await this.osd.removeSnapshot(snapshot))) isBare = false;
    }
    return isBare;
  }

  private async remove(image: string): Promise<void> {
    const info = await this.osd.info(image);
    if (info === undefined) return;
    await this.locks.forget(info.id);
    await this.osd.remove(image, this.stopped.signal);
    const { parent } = info;
    if (parent?.pool === this.osd.name && (isZombieImage(parent.image) || isZombieSnapshot(parent.snapshot)))
      await this.collect(parent.image);
  }

  async emptied(): Promise<void> {
    for (let queue; queue !== this.queue;) await (queue = this.queue);
  }

  /** A command that waits for a silent Ceph is not awaited. The next start collects its image again. */
  async stop(): Promise<void> {
    this.stopped.abort();
    await within(STOP_MS, this.emptied());
  }
}
