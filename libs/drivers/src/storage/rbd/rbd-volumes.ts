import { join } from 'node:path';
import { conflict, Fault } from '@incus/base/fault.js';
import { Locks } from '@incus/base/locks.js';
import { isAtEither, makePlace } from '../block/mounted-places.js';
import type { FormerHolder, PoolSpec, VolumeRef } from '../contract/specs.js';
import { snapshotsPath, volumePath } from '../layout/volume-layout.js';
import { removeTree } from '../trees/tree-removal.js';
import { isPresent, rmdir } from '../../host/lanes/files.js';
import { matching } from '../trees/matching.js';
import { mountOf } from '../../host/lanes/mount-table.js';
import type { Holder } from './image-locks.js';
import type { RbdImages, RbdParts } from './rbd-images.js';
import { isZombieSnapshot, MARKS, SNAPSHOT } from './rbd-names.js';

/** One of the images of a volume: a VM has two. */
export interface Part {
  readonly trees: RbdImages;
  readonly path: string;
  readonly image: string;
}

/** A part that this member holds, and the directories that stand for it. */
export interface HeldPart extends Part {
  /** Of its snapshots and its former content. */
  readonly others: readonly string[];
}

/** The names of snapshots, by image. */
export type KnownSnapshots = ReadonlyMap<string, readonly string[]>;

/** Brings volumes to this member, and lets them go. The database says whose a volume is, and its locks say who has not let go yet. */
export class RbdVolumes {
  /** Paths of volumes whose directories are complete. */
  private readonly here = new Set<string>();
  private readonly locks = new Locks();

  constructor(
    private readonly pool: PoolSpec,
    private readonly parts: RbdParts,
    private readonly files: RbdImages,
    private readonly disks: RbdImages,
  ) {}

  ownerOf(volume: VolumeRef): 'this' | 'other' | undefined {
    return this.pool.storedVolume?.(volume) === undefined
      ? this.pool.sharing?.isElsewhere(volume) === true
        ? 'other'
        : undefined
      : 'this';
  }

  /** Taking and leaving one volume never overlap. */
  withLock<T>(volume: VolumeRef, work: () => Promise<T>): Promise<T> {
    return this.locks.run(volumePath(this.pool, volume), work);
  }

  /** For a volume that was created or renamed here. */
  made(volume: VolumeRef): void {
    this.here.add(volumePath(this.pool, volume));
  }

  /** If a restore has begun, the directories may no longer match the marks. */
  async doubtRestore(volume: VolumeRef): Promise<void> {
    // Without an answer the doubt stands. The caller reports the failure of its own step.
    if (await this.hasFormer(volume).catch(() => true)) this.here.delete(volumePath(this.pool, volume));
  }

  /** Whether this member has mapped a part of the volume, or has a directory for it. */
  async hasTraces(volume: VolumeRef): Promise<boolean> {
    return this.possibleParts(volume).some(({ image }) => this.parts.held.has(image)) || (await this.presentParts(volume)).length > 0;
  }

  /** Stock Incus maps a volume without a lock. @throws Fault `conflict` while any client has it open */
  async requireUnwatched(volume: VolumeRef, images: ReadonlySet<string>): Promise<void> {
    const { osd } = this.parts;
    for (const { image } of this.possibleParts(volume)) {
      const [address] = images.has(image) ? await osd.watchers(image) : [];
      if (address !== undefined) throw conflict(`RBD image "${osd.spec(image)}" is in use by ${address}. Stop its users there`);
    }
  }

  isBorrowed(volume: VolumeRef): boolean {
    return this.possibleParts(volume).some(({ image }) => this.parts.held.isBorrowed(image));
  }

  /** Whether the volume is ready for use, and Ceph still names this member as its holder. */
  async isHere(volume: VolumeRef): Promise<boolean> {
    const { held } = this.parts;
    const present = await this.presentParts(volume);
    // The directory of a custom disk is empty, and has no image.
    const own = volume.type === 'custom' ? present.slice(-1) : present;
    if (own.length === 0 || !this.here.has(volumePath(this.pool, volume))) return false;
    return (await Promise.all(own.map(({ image }) => held.isStillLocked(image)))).every(Boolean);
  }

  /**
   * Locks the volume's images, finishes what a crash interrupted on any member, and makes their directories. Nothing is mounted yet.
   * @param images Of the OSD pool. @returns nothing for a volume that is not in Ceph
   */
  async take(volume: VolumeRef, images: ReadonlySet<string>, patienceMs: number, known?: KnownSnapshots): Promise<HeldPart[]> {
    const { osd, held, zombies } = this.parts;
    const isDisk = (volume.content ?? 'filesystem') !== 'filesystem';
    const wanted = this.possibleParts(volume).filter(
      ({ trees, image }) => images.has(image) && (volume.type !== 'custom' || isDisk === (trees === this.disks)),
    );
    const claim = { patienceMs, askAbout: (holder: Holder) => this.askAbout(volume, holder, wanted) };
    const found = await settledAll(
      wanted.map(async (part) => {
        await held.claim(part.image, claim);
        const snapshots = known?.get(part.image) ?? ((await osd.snapshots(part.image)) ?? []).map(({ name }) => name);
        return { ...part, snapshots: new Set(snapshots) };
      }),
    );
    await this.finishMarks(found);
    for (const { image, snapshots } of found) if ([...snapshots].some(isZombieSnapshot)) zombies.collectLater(image);
    const taken = found.map(({ trees, path, image, snapshots }) => {
      const names = [...snapshots].filter((name) => name.startsWith(SNAPSHOT)).map((name) => name.slice(SNAPSHOT.length));
      const others = names.filter(isFileName).map((name) => join(snapshotsPath(trees.pool, volume), name));
      return { trees, path, image, others: snapshots.has(MARKS.former) ? [...others, trees.formerOf(path)] : others };
    });
    // A mounted volume may be stalled.
    for (const place of taken.flatMap(({ path, others }) => [path, ...others]))
      if (mountOf(place)?.mountPoint !== place) await makePlace(place);
    for (const { image } of taken) await held.endRetention(image);
    if (taken.length > 0) this.made(volume);
    return taken;
  }

  /** Unmounts, unmaps and unlocks the volume, and removes its directories. Safe to repeat. @throws Fault `conflict` while it is in use */
  async leave(volume: VolumeRef): Promise<void> {
    const { held } = this.parts;
    this.here.delete(volumePath(this.pool, volume));
    for (const { trees, path, image } of this.possibleParts(volume)) {
      await held.requireAnswer(image);
      const places = [snapshotsPath(trees.pool, volume), trees.formerOf(path), path];
      for (const place of places) await trees.hide(place);
      await trees.dropMountCopies(path);
      await held.release(image);
      for (const place of places) if (await isPresent(place)) await rmdir(place).catch(() => removeTree(place));
    }
  }

  /** Whether this member holds all images of an instance, and no change of them is unfinished. */
  async isSettled(volume: VolumeRef): Promise<boolean> {
    if (await this.hasFormer(volume)) return false;
    return this.here.has(volumePath(this.pool, volume)) && this.possibleParts(volume).every(({ image }) => this.parts.held.isLocked(image));
  }

  possibleParts(volume: VolumeRef): Part[] {
    return (volume.type === 'container' ? [this.files] : [this.files, this.disks]).map((trees) => {
      const path = volumePath(trees.pool, volume);
      return { trees, path, image: trees.placeAt(path).image };
    });
  }

  private presentParts(volume: VolumeRef): Promise<Part[]> {
    return matching(this.possibleParts(volume), ({ trees, path }) => isAtEither(path, trees.formerOf(path)));
  }

  private async hasFormer(volume: VolumeRef): Promise<boolean> {
    return (await matching(this.possibleParts(volume), ({ trees, path }) => isPresent(trees.formerOf(path)))).length > 0;
  }

  /** Both images of a VM end with their former content or both with the new one. */
  private async finishMarks(found: readonly (Part & { readonly snapshots: Set<string> })[]): Promise<void> {
    const { osd, zombies } = this.parts;
    const withMark = (mark: string) => found.filter(({ snapshots }) => snapshots.has(mark));
    const goBack = async (mark: string): Promise<void> => {
      for (const { trees, path, image } of withMark(mark)) {
        await trees.hide(path);
        await trees.goBack(image, mark);
      }
    };
    await goBack(MARKS.head);
    for (const { trees, image, snapshots } of found) await trees.finishRewrites(image, snapshots);
    const [isUndone, replaced] = [withMark(MARKS.undo).length > 0, withMark(MARKS.former)];
    if (!isUndone && replaced.length === found.length) return;
    for (const { image, snapshots } of replaced) {
      if (isUndone) await osd.renameSnapshot(image, MARKS.former, MARKS.undo);
      else await zombies.retireSnapshot(image, MARKS.former);
      if (isUndone) snapshots.add(MARKS.undo);
      snapshots.delete(MARKS.former);
    }
    await goBack(MARKS.undo);
  }

  /** A client that may belong to a different cluster, or to the original of a restored one, is fenced only when Ceph no longer hears it. */
  private async askAbout(volume: VolumeRef, holder: Holder, parts: readonly Part[]): Promise<FormerHolder> {
    const owner = this.ownerOf(volume);
    if (owner === 'other') throw conflict(`Volume "${volume.diskName}" belongs to a different cluster member`);
    const former = owner === 'this' ? await this.pool.sharing?.askAbout(holder.member, volume) : undefined;
    if (former !== undefined && former.mayBeStranger !== true) return former;
    const watchers = (await Promise.all(parts.map(({ image }) => this.parts.osd.watchers(image)))).flat();
    return { name: 'a different server', isLost: !watchers.includes(holder.address) };
  }
}

const isFileName = (name: string): boolean => !/^\.{0,2}$|[/@]/.test(name);

/** As `Promise.all`, but nothing is under way any more when it rejects. */
async function settledAll<T>(work: readonly Promise<T>[]): Promise<T[]> {
  return (await Promise.allSettled(work)).map((result) => {
    if (result.status === 'fulfilled') return result.value;
    throw result.reason instanceof Error ? result.reason : new Fault('internal', String(result.reason));
  });
}
