import { allocationBytesOf, bytesOf, THIN_CHUNK_BYTES_MIN } from '../../host/disks/block-device.js';
import { runOk } from '../programs/programs.js';
import { isLinked, linkDevice, unlinkDevices } from '../block/device-links.js';
import { copyDisk, fullPieces } from '../../disk/disk-content.js';
import { SparseWriter } from '../../disk/sparse-writer.js';
import { diskAt, type DiskTrees } from '../block/disk-trees.js';
import type { PoolSpec, VolumeSpec } from '../contract/specs.js';
import { inSnapshots, storedAt } from '../layout/volume-layout.js';
import { isPresent, realpath } from '../../host/lanes/files.js';
import { deviceOf, figures, groupOf, isActive, isThin, lvm, STRIPE_KEYS, thinPoolOf, thinSpace } from './logical-volumes.js';
import { EXTENT_BYTES, LvmTrees } from './lvm-trees.js';

/** Disks of one pool as logical volumes without a file system of ours. */
export class LvmDisks extends LvmTrees implements DiskTrees {
  readonly fixedKeys = STRIPE_KEYS;

  async resize(path: string, bytes: number, volume?: VolumeSpec): Promise<void> {
    const whole = Math.ceil(bytes / EXTENT_BYTES) * EXTENT_BYTES;
    if (!(await isPresent(path))) {
      await this.allocate(path, whole, volume);
      await this.erase(path, 0);
      return this.reach(path);
    }
    const before = await bytesOf(deviceOf(this.pool, path));
    if (whole < before) await lvm('lvreduce', '--force', '--yes', '--size', `${whole}b`, this.nameOf(path));
    if (whole <= before) return;
    await lvm('lvextend', '--size', `${whole}b`, this.nameOf(path));
    await this.erase(path, before);
  }

  async usedBytes(path: string): Promise<number | undefined> {
    if (inSnapshots(this.pool, path)) return undefined;
    return isThin(this.pool) ? (await thinSpace(this.nameOf(path))).used : await bytesOf(deviceOf(this.pool, path));
  }

  override cloneImage(image: string, path: string, signal: AbortSignal, volume?: VolumeSpec): Promise<void> {
    return this.clone(image, path, signal, volume);
  }

  override async clone(from: string, path: string, signal: AbortSignal, volume = storedAt(this.pool, from)): Promise<void> {
    signal.throwIfAborted();
    await this.reach(from);
    if (!this.clonesAtOnce) return copyDisk(await realpath(deviceOf(this.pool, from)), diskAt(this, path, volume), signal);
    await this.snapshot(from, path);
    await this.reach(path);
  }

  override async reach(path: string): Promise<void> {
    if (await isLinked(path)) return;
    const device = deviceOf(this.pool, path);
    if (!(await isActive(device))) await lvm('lvchange', '--activate', 'y', '--ignoreactivationskip', this.nameOf(path));
    // The device node keeps its name when the volume group is renamed.
    await linkDevice(path, await realpath(device));
  }

  protected override async hide(path: string): Promise<void> {
    await unlinkDevices(path);
  }

  /** The writer has already flushed it. */
  protected override sync(): Promise<void> {
    return Promise.resolve();
  }

  /** Outside a thin pool, a new volume holds old data. */
  private async erase(path: string, from: number): Promise<void> {
    if (isThin(this.pool)) return from === 0 ? eraseFirstChunk(this.pool, deviceOf(this.pool, path)) : undefined;
    await runOk(['blkdiscard', '--zeroout', '--offset', String(from), deviceOf(this.pool, path)]);
  }
}

/** `lvcreate` wipes the first 4 KiB. In a thin pool that does not zero its chunks, the rest of that chunk then shows a deleted volume. */
async function eraseFirstChunk(pool: PoolSpec, device: string): Promise<void> {
  const bytes = Math.min(await chunkBytesOf(pool, device), await bytesOf(device));
  const writer = await SparseWriter.open(await realpath(device));
  try {
    let hasOldData = false;
    for await (const { at, data } of fullPieces(writer.handle, bytes)) {
      hasOldData = true;
      writer.noteData(at, data);
      await writer.zero(at, data.length);
    }
    if (hasOldData) await writer.handle.datasync();
  } finally {
    await writer.handle.close();
  }
}

/** The kernel reports the chunk size as the discard granularity, except with `discards=ignore`. Asking LVM is slower. */
async function chunkBytesOf(pool: PoolSpec, device: string): Promise<number> {
  const granularity = await allocationBytesOf(device);
  if (granularity >= THIN_CHUNK_BYTES_MIN) return granularity;
  const [bytes = THIN_CHUNK_BYTES_MIN] = await figures('lvs', 'chunk_size', `${groupOf(pool)}/${thinPoolOf(pool)}`);
  return bytes;
}
