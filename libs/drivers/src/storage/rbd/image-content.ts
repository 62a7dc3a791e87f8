import { conflict, Fault, faultFrom } from '@incus/base/fault.js';
import { allPieces } from '../../disk/disk-content.js';
import { bytesOf } from '../../host/disks/block-device.js';
import { constants, open } from '../../host/lanes/files.js';
import type { HeldImages } from './held-images.js';
import type { Extent, OsdPool } from './osd-pool.js';

/**
 * Changes the content of an image in place, because its snapshots cannot move to another one. All writes go through the image's
 * mapping, so that blocklisting stops them; `rbd snap rollback` would be a client that no other member knows.
 */
export class ImageContent {
  constructor(
    private readonly osd: OsdPool,
    private readonly held: HeldImages,
  ) {}

  async resize(image: string, bytes: number): Promise<void> {
    const device = this.held.deviceOf(image);
    if ((await bytesOf(device)) === bytes) return;
    await this.osd.resize(image, bytes);
    // `rbd` returns when the kernel has acknowledged the change.
    if ((await bytesOf(device)) !== bytes) throw new Fault('internal', `The kernel has not noticed the new size of RBD image "${image}"`);
  }

  /** Gives the image the size of its device again: the kernel does not notice a resize whose command was killed. */
  async confirmSize(image: string): Promise<void> {
    const bytes = await bytesOf(this.held.deviceOf(image));
    if (((await this.osd.info(image))?.size ?? 0) < bytes) await this.osd.resize(image, bytes);
  }

  /** Takes as long as reading what has changed since the snapshot. */
  rollBack(image: string, snapshot: string): Promise<void> {
    return this.copyFrom(`${image}@${snapshot}`, image, () => this.osd.extents(image, snapshot));
  }

  /** Gives an image the content of any snapshot. @param changed Where the two may differ, if they have one size. Undefined: anywhere. */
  async copyFrom(source: string, image: string, changed: () => Promise<readonly Extent[] | undefined>): Promise<void> {
    // A failed unmap may have left the mapping of an earlier snapshot with this name.
    await this.held.release(source);
    try {
      const isSameSize = (await bytesOf(await this.held.map(source))) === (await bytesOf(this.held.deviceOf(image)));
      const extents = isSameSize ? await changed() : undefined;
      await (extents === undefined ? this.overwrite(image, source) : this.copyDifferences(source, image, extents));
    } finally {
      await this.held.release(source);
    }
  }

  /** Takes as long as reading the data of both. @param source Is mapped. */
  async overwrite(image: string, source: string): Promise<void> {
    await this.requireUnused(image);
    await this.resize(image, await bytesOf(this.held.deviceOf(source)));
    await this.copyDifferences(source, image, (await Promise.all([this.osd.extents(image), this.osd.extents(source)])).flat());
  }

  /** @throws Fault `conflict` while the image is mounted, also in a container */
  async requireUnused(image: string): Promise<void> {
    try {
      await (await open(this.held.deviceOf(image), constants.O_RDWR | constants.O_EXCL)).close();
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EBUSY') throw faultFrom(`Failed to open RBD image "${image}"`, error);
      throw conflict(`RBD image "${this.osd.spec(image)}" is in use. Stop the instances that use it`);
    }
  }

  /** Equal blocks are not written, so they stay shared with snapshots and the parent. */
  private async copyDifferences(source: string, image: string, extents: readonly Extent[]): Promise<void> {
    const from = await open(this.held.deviceOf(source), 'r');
    try {
      const to = await open(this.held.deviceOf(image), constants.O_RDWR | constants.O_EXCL);
      try {
        for (const { offset, length } of merged(extents)) {
          for await (const { at, data } of allPieces(from, offset, offset + length)) {
            const { buffer } = await to.read(Buffer.allocUnsafe(data.length), 0, data.length, at);
            if (buffer.equals(data)) continue;
            const { bytesWritten } = await to.write(data, 0, data.length, at);
            if (bytesWritten !== data.length) throw new Fault('internal', `Failed to write to RBD image "${image}" at ${at}`);
          }
        }
        await to.datasync();
      } finally {
        await to.close();
      }
    } finally {
      await from.close();
    }
  }
}

/** The same bytes in order, each once. */
export function merged(extents: readonly Extent[]): Extent[] {
  const all: { offset: number; length: number }[] = [];
  for (const { offset, length } of extents.toSorted((a, b) => a.offset - b.offset)) {
    const last = all.at(-1);
    if (last === undefined || offset > last.offset + last.length) all.push({ offset, length });
    else last.length = Math.max(last.length, offset + length - last.offset);
  }
  return all;
}
