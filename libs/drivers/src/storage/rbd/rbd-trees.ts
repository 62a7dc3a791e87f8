import { join } from 'node:path';
import { atOnce } from '@incus/base/at-once.js';
import { conflict, Fault, faultFrom, notFound } from '@incus/base/fault.js';
import { sharedRead } from '@incus/base/shared-read.js';
import type { VolumeDisk } from '../../disk/disk-file.js';
import { diskAt, emptyPlaces, type Step, TreesWithDisks } from '../block/disk-trees.js';
import { makePlace, type Mountable, unmountPlace } from '../block/mounted-places.js';
import type { Handover } from '../contract/handover.js';
import type { DiskMark, MarkedDisk } from '../contract/snapshots.js';
import type { PoolSpec, VolumeRef, VolumeSpec } from '../contract/specs.js';
import { disksOf, FOLDERS, makeFolders, snapshotPath, STAGING, volumePath } from '../layout/volume-layout.js';
import { type OnProblem, reporting } from '../programs/programs.js';
import type { Copier } from '../trees/tree-copy.js';
import { isPresent, readdir, rmdir } from '../../host/lanes/files.js';
import { ifPresent } from '../../host/files/if-present.js';
import { matching } from '../trees/matching.js';
import { HeldImages, LANES } from './held-images.js';
import { ImageContent } from './image-content.js';
import { OsdPool } from './osd-pool.js';
import { RbdDisks } from './rbd-disks.js';
import { RbdFiles } from './rbd-files.js';
import { RbdHandovers } from './rbd-handovers.js';
import type { RbdParts } from './rbd-images.js';
import { isStaged, isZombieImage, newZombieImage, placeholderOf, volumesOfImage } from './rbd-names.js';
import { type HeldPart, type KnownSnapshots, RbdVolumes } from './rbd-volumes.js';
import { Zombies } from './zombies.js';

/** How long a member that answers gets to let go of a volume that the database has moved. */
const HANDOVER_MS = 30_000;

/** The trees of a pool on Ceph. Its directory shows the volumes that this member holds, and the unpacked images of all members. */
export class RbdTrees extends TreesWithDisks {
  readonly movesSnapshotsTogether = true;
  private readonly volumes: RbdVolumes;
  private readonly handovers: RbdHandovers;
  private readonly sharedImages = sharedRead(() => this.images());

  private constructor(
    pool: PoolSpec,
    readonly parts: RbdParts,
    private readonly rbdFiles: RbdFiles,
    private readonly rbdDisks: RbdDisks,
    onProblem: OnProblem,
  ) {
    super(pool, rbdFiles, rbdDisks, rbdFiles, onProblem);
    this.volumes = new RbdVolumes(pool, parts, rbdFiles, rbdDisks);
    this.handovers = new RbdHandovers(this.volumes, parts.held, onProblem);
  }

  static of(pool: PoolSpec, copier: Copier, onProblem: OnProblem): RbdTrees {
    const osd = new OsdPool(pool);
    const held = new HeldImages(pool, osd, onProblem);
    const parts = { osd, held, content: new ImageContent(osd, held), zombies: new Zombies(osd, held.locks, onProblem) };
    return new RbdTrees(pool, parts, new RbdFiles(pool, parts, copier), new RbdDisks(disksOf(pool), parts), onProblem);
  }

  /** Takes this member's volumes, and removes what a crash left. @throws Fault `unavailable` when the OSD pool cannot be used */
  async mount(): Promise<void> {
    const { held } = this.parts;
    let images = await this.images();
    await makeFolders(this.pool);
    await this.unmountAllBut((volume) => this.volumes.ownerOf(volume) !== 'other');
    await held.load();
    if (await held.renames.recover(this.onProblem)) images = await this.images();
    for (let isChanged = true; isChanged; images = isChanged ? await this.images() : images) {
      await this.discardStaged(images);
      isChanged = await this.arrangeTaken(await this.takeAll(images), images);
    }
    await held.releaseUnused();
    await this.collectZombies();
  }

  /** Lets go of everything, also without a mount before. */
  async unmount(): Promise<void> {
    await unmountPlace(this.pool.path);
    await this.parts.held.load();
    await this.parts.held.renames.recover(this.onProblem);
    await this.parts.held.releaseUnused(true);
    await this.discardStaged(new Set(await this.parts.osd.list()));
    await this.collectZombies();
    await this.parts.zombies.emptied();
  }

  /** See `Trees.locate`. */
  async locate(volume: VolumeRef): Promise<void> {
    await this.volumes.withLock(volume, async () => {
      await this.undoFailedRename(volume);
      if (await this.volumes.isHere(volume)) return;
      const known = this.handovers.use(volume);
      // The lock may have been broken, and then the mapping is useless.
      if (known === undefined && (await this.volumes.hasTraces(volume)) && !this.volumes.isBorrowed(volume)) await this.leave(volume);
      const stored = this.pool.storedVolume?.(volume);
      if (stored === undefined) return;
      await this.take(stored, known === undefined ? await this.sharedImages() : new Set(known.keys()), HANDOVER_MS, known);
    });
  }

  /** See `Volumes.prepareHandover`. */
  prepareHandover(volume: VolumeRef): Handover {
    return this.handovers.prepare(volume);
  }

  /** See `Volumes.borrow`. */
  async borrow(volume: VolumeRef): Promise<void> {
    const path = volumePath(this.pool, volume);
    const place = this.placeOf(path);
    await this.volumes.withLock(volume, async () => {
      if (this.volumes.ownerOf(volume) === 'this') return;
      if (volume.type !== 'custom' || !this.volumes.isBorrowed(volume)) await this.leave(volume);
      if (volume.type === 'custom') await makePlace(path);
      else await this.rbdFiles.copyBorrowed(path);
      await this.parts.held.borrow(this.rbdDisks.placeAt(place).image);
      await this.rbdDisks.reach(place);
    });
  }

  lend(path: string): Promise<void> {
    return this.rbdFiles.flush(path);
  }

  async mark(path: string, order: DiskMark): Promise<MarkedDisk> {
    await this.activate(path);
    await this.flush(path);
    return this.rbdDisks.markChanges(this.placeOf(path), order);
  }

  /** See `Trees.findUnknown`. */
  async findUnknown(): Promise<void> {
    const images = await this.images();
    const unknown = (await this.candidates(images)).filter((volume) => this.volumes.ownerOf(volume) === undefined);
    await atOnce(unknown, LANES, (volume) =>
      this.volumes.withLock(volume, async () => {
        if (await this.volumes.isHere(volume)) return;
        if (!(await this.volumes.hasTraces(volume))) await this.volumes.requireUnwatched(volume, images);
        await this.take(volume, images, 0);
      }),
    );
  }

  async inventory(): Promise<VolumeRef[]> {
    return this.candidates(await this.images());
  }

  /** See `Trees.cloneWithSnapshots`. */
  cloneWithSnapshots(from: string, path: string, snapshots: readonly string[], signal: AbortSignal): Promise<void> {
    return this.cloneParts(from, path, (trees, source, target) =>
      (trees === this.rbdDisks ? this.rbdDisks : this.rbdFiles).clone(source, target, signal, snapshots),
    );
  }

  /** See `Trees.showSnapshots`. */
  async showSnapshots(volume: VolumeRef, snapshots: readonly string[]): Promise<void> {
    const hasDisk = await isPresent(this.placeOf(volumePath(this.pool, volume)));
    for (const pool of hasDisk ? [disksOf(this.pool), this.pool] : [this.pool])
      for (const snapshot of snapshots) await makePlace(snapshotPath(pool, { ...volume, snapshot }));
  }

  /** See `Trees.isBroken`. */
  async isBroken(volume: VolumeRef): Promise<boolean> {
    const { held } = this.parts;
    for (const { trees, path, image } of this.volumes.possibleParts(volume)) {
      if (!held.isLocked(image) || held.isBorrowed(image)) continue;
      if ((await held.isBroken(image)) || (trees === this.rbdFiles && (await this.rbdFiles.hasFailed(path)))) return true;
    }
    return false;
  }

  /** See `Trees.reattach`. */
  async reattach(volume: VolumeRef): Promise<void> {
    try {
      await this.volumes.withLock(volume, () => this.leave(volume));
    } catch (error) {
      // A different instance still uses it, and keeps what it has.
      for (const { trees, path, image } of this.volumes.possibleParts(volume)) if (this.parts.held.isLocked(image)) await trees.reach(path);
      this.volumes.made(volume);
      throw faultFrom(`Volume "${volume.diskName}" has had I/O errors and must be mapped again. Stop all instances that use it`, error);
    }
    await this.locate(volume);
  }

  /** See `Trees.findImage`. */
  async findImage(path: string): Promise<boolean> {
    const images = await this.images();
    for (const [trees, place] of [[this.rbdFiles, path] as const, [this.rbdDisks, this.placeOf(path)] as const]) {
      if (images.has(trees.placeAt(place).image)) await makePlace(place);
      else await ifPresent(rmdir(place));
    }
    return isPresent(path);
  }

  /** Always an RBD image. Looking for a file in the volume would wait while Ceph is silent. */
  override async disk(path: string): Promise<VolumeDisk> {
    return diskAt(this.rbdDisks, this.placeOf(path), this.planned.get(path));
  }

  override async activate(path: string): Promise<void> {
    const { kind, volume } = this.rbdFiles.placeAt(path);
    if (volume === undefined) return;
    await this.locate(volume);
    if (!(await isPresent(volumePath(this.pool, volume))) || this.volumes.isBorrowed(volume))
      throw this.volumes.ownerOf(volume) === 'other'
        ? conflict(`Volume "${volume.diskName}" is in use on a different cluster member`)
        : notFound(`Volume "${volume.diskName}" is not in OSD pool "${this.parts.osd.name}"`);
    await super.activate(path);
    if (kind === 'volume') await this.reach(path);
  }

  /** A volume that has come back in the meantime stays. */
  async deactivate(path: string): Promise<void> {
    const { volume } = this.rbdFiles.placeAt(path);
    if (volume === undefined || !(await this.volumes.hasTraces(volume))) return;
    await this.volumes.withLock(volume, async () => {
      if (this.volumes.ownerOf(volume) !== 'this') await this.leave(volume);
    });
  }

  override async move(from: string, to: string, spec?: VolumeSpec): Promise<void> {
    const { kind, volume } = this.rbdFiles.placeAt(to);
    if (kind === 'image') {
      // Without a record: a disk that has this name is complete, and other members may be using it.
      if (await isPresent(this.placeOf(from))) await this.rbdDisks.move(this.placeOf(from), this.placeOf(to));
      return this.rbdFiles.move(from, to);
    }
    await this.orTakeAgain(to, () => super.move(from, to, spec));
    if (kind === 'volume' && volume !== undefined) this.volumes.made(volume);
  }

  /** See `Trees.rollBack`. */
  async rollBack(snapshot: string, path: string): Promise<void> {
    const hasDisk = await isPresent(this.placeOf(snapshot));
    await this.orTakeAgain(path, async () => {
      if (hasDisk) await this.rbdDisks.rollBack(this.placeOf(snapshot), this.placeOf(path));
      if (hasDisk && this.rbdFiles.placeAt(path).volume?.type === 'custom') await makePlace(path);
      else await this.rbdFiles.rollBack(snapshot, path);
    });
  }

  /** Only a rename can be taken back by the opposite move. A restore changes the volume's own image, whose marks lead back. */
  protected override async stepOf(from: string, to: string): Promise<Step | undefined> {
    const [source, target] = [this.rbdFiles.placeAt(from).kind, this.rbdFiles.placeAt(to).kind];
    if (target === 'former' || (target === 'volume' && (await isPresent(this.rbdFiles.formerOf(to))))) return undefined;
    return source === 'staged' && target === 'snapshot' ? { to } : { from, to };
  }

  /** A member that has taken the volume since may have given the same name to a snapshot of its own. */
  protected override async mayRecover(place: string): Promise<boolean> {
    const { kind, image } = this.rbdDisks.placeAt(place);
    return kind !== 'snapshot' || this.parts.held.isHolder(image);
  }

  protected override isLinkedAtMount(place: string): boolean {
    return this.rbdDisks.placeAt(place).kind === 'volume';
  }

  /** After a failed step of a restore, the next use of the volume follows the marks in Ceph, as after a crash. */
  private async orTakeAgain(path: string, step: () => Promise<void>): Promise<void> {
    try {
      await step();
    } catch (error) {
      const { volume } = this.rbdFiles.placeAt(path);
      if (volume !== undefined) await this.volumes.doubtRestore(volume);
      throw error;
    }
  }

  private async images(): Promise<Set<string>> {
    const { osd } = this.parts;
    const images = await osd.list();
    if (images === undefined) throw new Fault('unavailable', `OSD pool "${osd.name}" not found in Ceph cluster "${osd.client.cluster}"`);
    const placeholder = placeholderOf(this.pool);
    if (!images.includes(placeholder))
      throw new Fault('unavailable', `OSD pool "${osd.name}" lacks the image "${placeholder}", which marks it as this pool`);
    return new Set(images);
  }

  /** Each volume in Ceph once. The database or the local directories decide about a name that may be a disk or files. */
  private async candidates(images: ReadonlySet<string>): Promise<VolumeRef[]> {
    const isKnown = async (volume: VolumeRef): Promise<boolean> => {
      const stored = this.pool.storedVolume?.(volume);
      if (stored !== undefined) return (stored.content ?? 'filesystem') === volume.content;
      const hasDisk = await isPresent(volumePath(disksOf(this.pool), volume));
      return (
        this.volumes.ownerOf(volume) === 'other' ||
        (volume.content === 'filesystem' ? !hasDisk && (await this.volumes.hasTraces(volume)) : hasDisk)
      );
    };
    const volumes: VolumeRef[] = [];
    for (const image of images) {
      const possible = volumesOfImage(image).filter(({ type }) => type !== 'image');
      const known = possible.length > 1 ? await matching(possible, isKnown) : [];
      const volume = known[0] ?? possible[0];
      if (volume !== undefined) volumes.push(volume);
    }
    return [...new Map(volumes.map((volume) => [volumePath(this.pool, volume), volume])).values()];
  }

  /** This member's volumes, and those that it was creating. One that cannot be taken is tried again by its next use. */
  private async takeAll(images: ReadonlySet<string>): Promise<HeldPart[]> {
    const own = await matching(
      await this.candidates(images),
      async (volume) => (this.volumes.ownerOf(volume) ?? ((await this.volumes.hasTraces(volume)) && 'this')) === 'this',
    );
    const taken: HeldPart[] = [];
    await atOnce(own, LANES, (volume) =>
      reporting(this.onProblem, `Volume "${volume.diskName}" of pool "${this.pool.name}" is unusable`, async () => {
        taken.push(...(await this.volumes.take(volume, images, 0)));
      }),
    );
    return taken;
  }

  private arrangeTaken(taken: readonly HeldPart[], images: ReadonlySet<string>): Promise<boolean> {
    const places = new Map<string, Mountable | undefined>();
    const disks: string[] = [];
    for (const { trees, path, others } of taken) {
      if (trees === this.rbdDisks) disks.push(path, ...others);
      else {
        places.set(path, { isMountedAs: (entry) => this.rbdFiles.isMountedAs(path, entry), mount: () => trees.reach(path) });
        for (const other of others) places.set(other, undefined);
      }
    }
    for (const image of images) {
      const [unpacked] = volumesOfImage(image).filter(({ type }) => type === 'image');
      if (unpacked === undefined) continue;
      if (image.endsWith('.block')) disks.push(volumePath(disksOf(this.pool), unpacked));
      else places.set(volumePath(this.pool, unpacked), undefined);
    }
    return this.arrange(places, disks);
  }

  private async take(volume: VolumeRef, images: ReadonlySet<string>, patienceMs: number, known?: KnownSnapshots): Promise<void> {
    const path = volumePath(this.pool, volume);
    const taken = await this.volumes.take(volume, images, patienceMs, known).catch((error: unknown) => {
      throw faultFrom(`Failed to take over volume "${volume.diskName}"`, error);
    });
    const disks = taken.filter(({ trees }) => trees === this.rbdDisks).flatMap((part) => [part.path, ...part.others]);
    for (const place of emptyPlaces(this.pool, disks).keys()) await makePlace(place);
    if (taken.length > 0) await this.reach(path).catch((error: unknown) => this.damaged.add(path, error));
  }

  private async undoFailedRename(volume: VolumeRef): Promise<void> {
    await this.parts.held.renames.undo(...this.volumes.possibleParts(volume).map(({ image }) => image));
    await this.rejoinDisk(volumePath(this.pool, volume));
  }

  private async leave(volume: VolumeRef): Promise<void> {
    await this.undoFailedRename(volume);
    await this.damaged.delete(volumePath(this.pool, volume));
    this.handovers.forget(volume);
    await this.volumes.leave(volume);
  }

  /** Mounts keep their devices open: those of snapshots, of staged trees, and of volumes that have gone to other members. */
  private async unmountAllBut(isKept: (volume: VolumeRef) => boolean): Promise<void> {
    for (const name of await readdir(this.pool.path)) {
      const directory = join(this.pool.path, name);
      const type = (['container', 'virtual-machine', 'custom'] as const).find((one) => FOLDERS[one] === name);
      if (type === undefined) await unmountPlace(directory);
      else for (const diskName of await readdir(directory)) if (!isKept({ type, diskName })) await unmountPlace(join(directory, diskName));
    }
  }

  /** Only when what a crash left is unmapped: Ceph removes no image that is open. */
  private async collectZombies(): Promise<void> {
    for (const image of (await this.parts.osd.list()) ?? []) if (isZombieImage(image)) this.parts.zombies.collectLater(image);
  }

  /** Turns staged images into zombies. They have random names, so one that matches a directory of this member is its own. */
  private async discardStaged(images: ReadonlySet<string>): Promise<void> {
    const names = new Set<string>();
    for (const root of [this.pool.path, disksOf(this.pool).path])
      for (const name of (await ifPresent(readdir(join(root, STAGING)))) ?? []) names.add(name);
    for (const image of images) {
      if (!isStaged(image) || !names.has(/^staging_([^+.]+)/.exec(image)?.[1] ?? '')) continue;
      await reporting(
        this.onProblem,
        `Failed to remove RBD image "${image}"`,
        async () => void (await this.parts.osd.renameIfPresent(image, newZombieImage(image))),
      );
    }
  }
}
