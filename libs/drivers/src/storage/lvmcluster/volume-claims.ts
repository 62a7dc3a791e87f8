import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { conflict, notImplemented } from '@incus/base/fault.js';
import { unmountPlace } from '../block/mounted-places.js';
import type { PoolSpec } from '../contract/specs.js';
import { disksOf, volumePath } from '../layout/volume-layout.js';
import { changeVolumes, groupOf, listVolumesOf, lvm, volumeNameOf } from '../lvm/logical-volumes.js';
import type { OwnVolume } from '../lvm/own-volumes.js';
import { type OnProblem, reporting } from '../programs/programs.js';
import { createReadStream } from '../../host/lanes/streams.js';
import { holderTag, holderTagsOf, readVolume, type VolumeParts } from './group-content.js';
import { repairsOf } from './interrupted-restore.js';
import { isParcel } from './shared-files.js';
import { isForMany, isLockedElsewhere, lock, type LockMode, unlock } from './volume-locks.js';

const namesOf = (parts: readonly OwnVolume[]): string[] => parts.map(({ name }) => name);
/** Snapshots are locked when they are read. */
const contentNames = ({ current, former }: VolumeParts): string[] => namesOf([...current, ...former]);
const QCOW2_MAGIC = Buffer.from('514649fb', 'hex');

/** Makes this member the holder of volumes in the shared group, and lets them go. Their directories are the caller's business. */
export class VolumeClaims {
  constructor(
    private readonly pool: PoolSpec,
    private readonly onProblem: OnProblem,
  ) {}

  /** @returns the parts as they are under the lock. @throws Fault `conflict` while a different host has the volume */
  async claim(found: VolumeParts, patienceMs: number): Promise<VolumeParts> {
    await lock(this.pool, contentNames(found), this.modeOf(found), patienceMs);
    // The former holder may have changed it before it let go.
    const parts = await this.reread(found);
    if (String(contentNames(parts)) !== String(contentNames(found))) return this.claim(parts, patienceMs);
    return this.recover(parts);
  }

  /** With few calls to LVM, each of which reads the whole group. A volume that cannot be claimed is reported and left out. */
  async claimAll(found: readonly VolumeParts[]): Promise<VolumeParts[]> {
    const lockAll = (mode: LockMode) => lock(this.pool, found.filter((one) => this.modeOf(one) === mode).flatMap(contentNames), mode, 0);
    // After a failure, single attempts name the volume and the cause.
    const areLocked = (await Promise.allSettled([lockAll('exclusive'), lockAll('shared')])).every(({ status }) => status === 'fulfilled');
    const claimed: VolumeParts[] = [];
    for (const parts of found)
      await reporting(this.onProblem, `Volume "${parts.volume.diskName}" of pool "${this.pool.name}" is unusable`, async () => {
        claimed.push(await (areLocked && !this.isTakeover(parts) ? this.recover(parts) : this.claim(parts, 0)));
      });
    return claimed;
  }

  /** Nothing of them may be mounted. LVM's own snapshots follow their origin. */
  release(parts: readonly OwnVolume[]): Promise<void> {
    return unlock(this.pool, namesOf(parts.filter(({ origin }) => origin === '')));
  }

  /** Removes what crashes left, also those of other members: a member that still works on such a logical volume has it locked. */
  async removeTemporary(temporary: readonly OwnVolume[]): Promise<void> {
    for (const part of temporary) {
      // This one has no lock between two members.
      if (isParcel(part.path) && !part.tags.includes(holderTag(this.pool))) continue;
      await unmountPlace(part.path);
      await lvm('lvremove', '--force', `${groupOf(this.pool)}/${part.name}`).catch((error: unknown) => {
        if (!isLockedElsewhere(error)) this.onProblem(`Failed to remove logical volume "${part.name}"`, error);
      });
    }
  }

  private modeOf({ volume, former, isOrigin }: VolumeParts): LockMode {
    return isForMany(this.pool.storedVolume?.(volume)) && !isOrigin && former.length === 0 ? 'shared' : 'exclusive';
  }

  private isTakeover({ all }: VolumeParts): boolean {
    return holderTagsOf(all).some((tag) => tag !== holderTag(this.pool));
  }

  /** Under the lock: completes what a crash interrupted, and tags the volume as this member's. */
  private async recover(found: VolumeParts): Promise<VolumeParts> {
    const tag = holderTag(this.pool);
    if (this.pool.storedVolume?.(found.volume) === undefined && holderTagsOf(found.all).length === 0) await this.requireRaw(found);
    const parts = await this.repair(found);
    const others = holderTagsOf(parts.all).filter((one) => one !== tag);
    const untagged = namesOf(parts.all.filter(({ tags }) => !tags.includes(tag)));
    await changeVolumes(this.pool, untagged, '--addtag', tag, ...others.flatMap((one) => ['--deltag', one]));
    return parts;
  }

  private async repair(found: VolumeParts): Promise<VolumeParts> {
    const repairs = repairsOf(found, this.isTakeover(found));
    if (repairs.length === 0) return found;
    const group = groupOf(this.pool);
    const origins = new Set((await listVolumesOf(group)).map(({ origin }) => origin));
    for (const { action, part } of repairs) {
      await unmountPlace(part.path);
      const placed = part.diskPlace === undefined ? this.pool : disksOf(this.pool);
      if (action === 'putBack') await lvm('lvrename', group, part.name, volumeNameOf(placed, volumePath(placed, found.volume)));
      // Its snapshots would go with it. `Trees.discard` saves them first.
      else if (!origins.has(part.name)) await lvm('lvremove', '--force', `${group}/${part.name}`);
    }
    const parts = await this.reread(found);
    if (this.modeOf(parts) === 'shared') await lock(this.pool, contentNames(parts), 'shared');
    return parts;
  }

  private async reread({ volume }: VolumeParts): Promise<VolumeParts> {
    const parts = await readVolume(this.pool, volume);
    if (parts === undefined) throw conflict(`Volume "${volume.diskName}" was renamed or deleted by a different member`);
    return parts;
  }

  /** For the recovery of a stock server's volume, whose `block.type` was lost with its database. */
  private async requireRaw({ current }: VolumeParts): Promise<void> {
    for (const { name } of current.filter(({ diskPlace }) => diskPlace !== undefined)) {
      const start = await buffer(createReadStream(join('/dev', groupOf(this.pool), name), { end: QCOW2_MAGIC.length - 1 }));
      if (start.equals(QCOW2_MAGIC))
        throw notImplemented(`qcow2 disks in lvmcluster pools, such as "${name}"; hide it with lvrename to recover the others`);
    }
  }
}
