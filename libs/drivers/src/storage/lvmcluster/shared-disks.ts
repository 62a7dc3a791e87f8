import { conflict } from '@incus/base/fault.js';
import type { VolumeSpec } from '../contract/specs.js';
import { storedAt, volumePath } from '../layout/volume-layout.js';
import { dependentsOf } from '../lvm/foreign-snapshots.js';
import { deviceOf, groupOf, isActive, listVolumesOf, volumeNameOf } from '../lvm/logical-volumes.js';
import { LvmDisks } from '../lvm/lvm-disks.js';
import { isPresent } from '../../host/lanes/files.js';
import { volumeAt } from './group-content.js';
import { isForMany, lock, sharedCreationOptions } from './volume-locks.js';

/** Logical volumes of a shared group that are disks. `volume-locks.ts` has the rules for their locks. */
export class SharedDisks extends LvmDisks {
  /** Lets other members open a disk too, or opens that of a different member. */
  async share(path: string): Promise<void> {
    if (!(await this.tryToShare(path)))
      throw conflict(
        `Two members cannot open "${this.nameOf(path)}", because it has LVM snapshots, as stock Incus makes them. Delete those`,
      );
  }

  async configureDisk(path: string, volume: VolumeSpec, before?: VolumeSpec): Promise<void> {
    if (!this.isCurrent(path)) return;
    if (isForMany(volume)) await this.tryToShare(path);
    else if (isForMany(before)) await this.lockAlone(path);
  }

  override resize(path: string, bytes: number, volume?: VolumeSpec): Promise<void> {
    return this.alone(path, () => super.resize(path, bytes, volume));
  }

  /** A copy of a disk that other members write to would show no single instant. */
  override clone(from: string, path: string, signal: AbortSignal, volume?: VolumeSpec): Promise<void> {
    const [stored, clone] = [storedAt(this.pool, from), () => super.clone(from, path, signal, volume)];
    return isForMany(stored) && stored?.content === 'block' ? this.alone(from, clone) : clone();
  }

  override move(from: string, to: string, volume?: VolumeSpec): Promise<void> {
    return this.alone(from, () => super.move(from, to, volume));
  }

  override discard(path: string): Promise<void> {
    return this.alone(path, () => super.discard(path));
  }

  protected override creationOptions(): string[] {
    return sharedCreationOptions(this.pool);
  }

  /** Runs `work` under an exclusive lock. Only the current content of a volume ever has a shared one. */
  private async alone(path: string, work: () => Promise<void>): Promise<void> {
    if (!this.isCurrent(path) || !(await isActive(deviceOf(this.pool, path)))) return work();
    await this.lockAlone(path);
    try {
      await work();
    } finally {
      if ((await isPresent(path)) && isForMany(storedAt(this.pool, path))) await this.tryToShare(path);
    }
  }

  private lockAlone(path: string): Promise<void> {
    return lock(this.pool, [volumeNameOf(this.pool, path)], 'exclusive');
  }

  /** @returns false for a disk that has to keep its exclusive lock: see `VolumeParts.isOrigin` */
  private async tryToShare(path: string): Promise<boolean> {
    const name = volumeNameOf(this.pool, path);
    if (dependentsOf(name, await listVolumesOf(groupOf(this.pool))).length > 0) return false;
    await lock(this.pool, [name], 'shared');
    return true;
  }

  private isCurrent(path: string): boolean {
    const volume = volumeAt(this.pool, path);
    return volume !== undefined && volumePath(this.pool, volume) === path;
  }
}
