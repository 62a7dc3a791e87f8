import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { conflict, faultFrom, notFound } from '@incus/base/fault.js';
import { Locks } from '@incus/base/locks.js';
import { numberOf } from '../../host/disks/block-device.js';
import { ifPresent } from '../../host/files/if-present.js';
import { unlinkDevices } from '../block/device-links.js';
import { emptyPlaces, TreesWithDisks } from '../block/disk-trees.js';
import { hasPlace, isAtEither, makePlace, type Mountable, unmountPlace } from '../block/mounted-places.js';
import type { PoolSpec, VolumeRef, VolumeSpec } from '../contract/specs.js';
import {
  disksOf,
  FOLDERS,
  formerPath,
  inSnapshots,
  makeFolders,
  snapshotsPath,
  storedAt,
  TRASH,
  volumePath,
} from '../layout/volume-layout.js';
import { deviceOf, groupOf, isActive } from '../lvm/logical-volumes.js';
import type { OwnVolume } from '../lvm/own-volumes.js';
import { type OnProblem, reporting } from '../programs/programs.js';
import type { Copier } from '../trees/tree-copy.js';
import { removeTree } from '../trees/tree-removal.js';
import { isPresent, readdir, rename, rmdir } from '../../host/lanes/files.js';
import { matching } from '../trees/matching.js';
import { RetainedDisks } from './retained-disks.js';
import { holderTag, holderTagsOf, readGroup, readVolume, volumeAt, type VolumeParts } from './group-content.js';
import { SharedDisks } from './shared-disks.js';
import { SharedFiles } from './shared-files.js';
import { VolumeClaims } from './volume-claims.js';
import { HANDOVER_MS } from './volume-locks.js';

/** The trees of a pool on a shared volume group. Its directory shows the volumes that this member holds or has borrowed. */
export class SharedTrees extends TreesWithDisks {
  /** Paths of the volumes that this member has claimed or created. */
  private readonly held = new Set<string>();
  /** Paths of the volumes that {@link leave} has not finished with, for example because a snapshot was open. */
  private readonly leaving = new Set<string>();
  private readonly locks = new Locks();
  private readonly claims: VolumeClaims;
  private readonly retained: RetainedDisks;

  private constructor(
    pool: PoolSpec,
    private readonly sharedFiles: SharedFiles,
    private readonly sharedDisks: SharedDisks,
    onProblem: OnProblem,
  ) {
    super(pool, sharedFiles, sharedDisks, sharedFiles, onProblem);
    this.claims = new VolumeClaims(pool, onProblem);
    this.retained = new RetainedDisks(pool, (volume) => this.leaveIf(volume, () => this.retained.isIdle(volume)), onProblem);
  }

  static of(pool: PoolSpec, copier: Copier, onProblem: OnProblem): SharedTrees {
    return new SharedTrees(pool, new SharedFiles(pool, copier), new SharedDisks(disksOf(pool), copier), onProblem);
  }

  /** Takes this member's volumes, lets go of those that have left it, and removes what a crash left. */
  async mount(): Promise<void> {
    await removeTree(join(this.pool.path, TRASH));
    await makeFolders(this.pool);
    const { volumes, temporary } = await readGroup(this.pool);
    await this.claims.removeTemporary(temporary);
    const own = volumes.filter((parts) => this.isOwn(parts));
    await this.leaveAllBut(own, volumes);
    const claimed = await this.claims.claimAll(own);
    for (const { volume } of claimed) this.held.add(volumePath(this.pool, volume));
    const parts = claimed.flatMap(({ all }) => all);
    const files = parts.filter(({ diskPlace }) => diskPlace === undefined).map(({ path }) => [path, this.mountable(path)] as const);
    if (await this.arrange(new Map(files), diskPlacesOf(parts))) await this.mount();
  }

  /** Lets go of everything, also without a mount before. */
  async unmount(): Promise<void> {
    await unmountPlace(this.pool.path);
    const { volumes, temporary } = await readGroup(this.pool);
    await this.claims.removeTemporary(temporary);
    const used = volumes.filter((parts) => this.isOwn(parts) || this.isElsewhere(parts.volume));
    const active = await matching(
      used.flatMap(({ all }) => all),
      (part) => this.isActive(part),
    );
    for (const place of diskPlacesOf(active)) await unlinkDevices(place);
    await this.claims.release(active);
  }

  stop(): Promise<void> {
    return this.retained.stop();
  }

  /** See `Trees.locate`. */
  locate(volume: VolumeRef): Promise<void> {
    return this.withLock(volume, async () => {
      if ((await this.isHeld(volume)) || !this.isStored(volume)) return;
      const found = await readVolume(this.pool, volume);
      // Snapshots alone belong to a volume that is being renamed.
      if (found !== undefined && found.current.length + found.former.length > 0) await this.take(found, HANDOVER_MS);
    });
  }

  /** See `Trees.findUnknown`. */
  async findUnknown(): Promise<void> {
    for (const found of (await readGroup(this.pool)).volumes) {
      const { volume } = found;
      await this.withLock(volume, async () => {
        if ((await this.isHeld(volume)) || this.isStored(volume) || this.isElsewhere(volume)) return;
        await this.take(found, 0).catch(async (error: unknown) => {
          await this.leave(volume);
          throw error;
        });
      });
    }
  }

  async inventory(): Promise<VolumeRef[]> {
    return (await readGroup(this.pool)).volumes.map(({ volume }) => volume);
  }

  override async activate(path: string): Promise<void> {
    const volume = volumeAt(this.pool, path);
    if (volume === undefined) return;
    await this.locate(volume);
    if (await this.isHeld(volume)) return super.activate(path);
    throw this.isElsewhere(volume)
      ? conflict(`Volume "${volume.diskName}" is in use on a different cluster member`)
      : notFound(`Volume "${volume.diskName}" is not in volume group "${groupOf(this.pool)}"`);
  }

  /** A volume that has come back in the meantime stays. */
  async deactivate(path: string): Promise<void> {
    const volume = volumeAt(this.pool, path);
    if (volume !== undefined) await this.leaveIf(volume, async () => (await this.hasTraces(volume)) && !this.isStored(volume));
  }

  /** See `Volumes.surrender`. */
  surrender(volume: VolumeRef): Promise<void> {
    return this.leaveIf(volume, () => this.hasTraces(volume));
  }

  /** See `Volumes.lend`. */
  async lend(path: string): Promise<void> {
    const volume = volumeAt(this.pool, path);
    if (volume === undefined || !this.isStored(volume)) return;
    await this.activate(path);
    if (await isPresent(this.placeOf(path))) await this.sharedDisks.share(this.placeOf(path));
    if (volume.type === 'virtual-machine') await this.sharedFiles.lendCopy(path);
  }

  /** See `Volumes.borrow`. */
  borrow(volume: VolumeRef): Promise<void> {
    const path = volumePath(this.pool, volume);
    return this.withLock(volume, async () => {
      if (!this.isElsewhere(volume)) return;
      if (volume.type === 'custom') {
        this.held.delete(path);
        this.retained.add(volume);
      } else {
        if (await this.hasTraces(volume)) await this.leave(volume);
        await this.sharedFiles.borrowCopy(path);
      }
      await this.sharedDisks.share(this.placeOf(path));
      await makePlace(path);
      await this.sharedDisks.reach(this.placeOf(path));
    });
  }

  override async move(from: string, to: string, spec?: VolumeSpec): Promise<void> {
    const volume = volumeAt(this.pool, to);
    if (volume !== undefined) this.held.add(volumePath(this.pool, volume));
    const known = spec ?? storedAt(this.pool, to) ?? storedAt(this.pool, from);
    await super.move(from, to, spec);
    if (known !== undefined && (await isPresent(this.placeOf(to)))) await this.sharedDisks.configureDisk(this.placeOf(to), known);
  }

  private async take(found: VolumeParts, patienceMs: number): Promise<void> {
    const { volume } = found;
    const path = volumePath(this.pool, volume);
    const { all, current } = await this.claims.claim(found, patienceMs).catch((error: unknown) => {
      throw faultFrom(`Failed to take over volume "${volume.diskName}"`, error);
    });
    this.retained.delete(volume);
    for (const part of all) await makePlace(part.diskPlace ?? part.path);
    for (const place of emptyPlaces(this.pool, diskPlacesOf(all)).keys()) await makePlace(place);
    this.held.add(path);
    if (current.length > 0) await this.reach(path).catch((error: unknown) => this.damaged.add(path, error));
  }

  /** Unmounts the volume, removes its directories and unlocks it. Safe to repeat. @throws Fault `conflict` while it is in use */
  private async leave(volume: VolumeRef): Promise<void> {
    this.leaving.add(volumePath(this.pool, volume));
    await this.removePlaces(volume);
    await this.claims.release((await readVolume(this.pool, volume))?.all ?? []);
    this.leaving.delete(volumePath(this.pool, volume));
    this.retained.delete(volume);
  }

  private leaveIf(volume: VolumeRef, isDue: () => boolean | Promise<boolean>): Promise<void> {
    return this.withLock(volume, async () => {
      if (await isDue()) await this.leave(volume);
    });
  }

  /** A disk that a VM has open stays: it is borrowed, or the daemon is about to stop that VM and ask again. */
  private async leaveAllBut(own: readonly VolumeParts[], all: readonly VolumeParts[]): Promise<void> {
    const kept = new Set(own.map(({ volume }) => volumePath(this.pool, volume)));
    const hasActive = async (parts: VolumeParts): Promise<boolean> => (await matching(parts.all, (part) => this.isActive(part))).length > 0;
    const elsewhere = all.filter((parts) => this.isElsewhere(parts.volume));
    for (const { volume } of await matching(elsewhere, async (parts) => (await this.hasTraces(parts.volume)) || hasActive(parts)))
      await reporting(this.onProblem, `Failed to release volume "${volume.diskName}"`, async () => {
        if (!(await this.retained.isOpen(volume))) await this.leave(volume);
        else if (volume.type === 'custom') this.retained.add(volume);
        else kept.add(volumePath(this.pool, volume));
      });
    // A borrowed copy of a VM's files may have outlived the VM.
    for (const diskName of await readdir(join(this.pool.path, FOLDERS['virtual-machine']))) {
      const path = volumePath(this.pool, { type: 'virtual-machine', diskName });
      if (!kept.has(path)) await this.sharedFiles.removeCopy(path);
    }
  }

  /** Creates nothing, so that a member with a full disk can be evacuated. */
  private async removePlaces(volume: VolumeRef): Promise<void> {
    this.held.delete(volumePath(this.pool, volume));
    await this.damaged.delete(volumePath(this.pool, volume));
    const paths = [snapshotsPath(this.pool, volume), ...this.contentPaths(volume)].flatMap((path) => [path, this.placeOf(path)]);
    for (const path of paths) {
      await unmountPlace(path);
      await ifPresent(rmdir(path)).catch(async () => {
        // A mount point cannot be renamed, so the removal never reaches a volume that a reader has mounted again.
        const trash = join(this.pool.path, TRASH, randomUUID());
        await rename(path, trash);
        await removeTree(trash);
      });
    }
  }

  /** Taking and leaving one volume never overlap. */
  private withLock(volume: VolumeRef, work: () => Promise<void>): Promise<void> {
    return this.locks.run(volumePath(this.pool, volume), work);
  }

  private isStored(volume: VolumeRef): boolean {
    return this.pool.storedVolume?.(volume) !== undefined;
  }

  private isElsewhere(volume: VolumeRef): boolean {
    return this.pool.sharing?.isElsewhere(volume) === true;
  }

  /** The database decides. A volume without a row is being created, renamed or deleted by the member that has tagged it. */
  private isOwn({ volume, all }: VolumeParts): boolean {
    return this.isStored(volume) || (holderTagsOf(all).includes(holderTag(this.pool)) && !this.isElsewhere(volume));
  }

  private async isHeld(volume: VolumeRef): Promise<boolean> {
    const path = volumePath(this.pool, volume);
    return this.held.has(path) && isAtEither(path, formerPath(this.pool.path, volume));
  }

  /** Whether the volume has a directory or an active logical volume on this member. */
  private async hasTraces(volume: VolumeRef): Promise<boolean> {
    if (this.leaving.has(volumePath(this.pool, volume))) return true;
    for (const path of this.contentPaths(volume)) {
      if ((await hasPlace(path)) || (await isActive(deviceOf(this.pool, path)))) return true;
      if (await isActive(deviceOf(disksOf(this.pool), this.placeOf(path)))) return true;
    }
    return false;
  }

  private isActive({ name }: OwnVolume): Promise<boolean> {
    return isActive(join('/dev', groupOf(this.pool), name));
  }

  private contentPaths(volume: VolumeRef): string[] {
    return [formerPath(this.pool.path, volume), volumePath(this.pool, volume)];
  }

  private mountable(path: string): Mountable | undefined {
    if (inSnapshots(this.pool, path)) return undefined;
    return {
      isMountedAs: async ({ device }) => device === (await numberOf(deviceOf(this.pool, path))),
      mount: () => this.sharedFiles.reach(path),
    };
  }
}

const diskPlacesOf = (parts: readonly OwnVolume[]): string[] => parts.flatMap(({ diskPlace }) => diskPlace ?? []);
