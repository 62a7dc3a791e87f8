import { isFalse } from '@incus/api/values/go-text.js';
import { Fault } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import type { ByteRange } from '../../disk/disk-view.js';
import { isLinked, linkDevice, unlinkDevices } from '../block/device-links.js';
import type { DiskTrees } from '../block/disk-trees.js';
import { makePlace } from '../block/mounted-places.js';
import type { DiskMark, MarkedDisk } from '../contract/snapshots.js';
import { stagingPath } from '../layout/volume-layout.js';
import { isPresent } from '../../host/lanes/files.js';
import { merged } from './image-content.js';
import type { Extent } from './osd-pool.js';
import { RbdImages } from './rbd-images.js';
import { readerPrefix } from './rbd-names.js';

const SECTOR_BYTES = 512;
/** `rbd du` looks at each object of an image. A list of instances does not wait for that, nor for a silent Ceph. */
const USAGE_LIMIT_MS = 2_000;
const USAGE_KEPT_MS = 60_000;

/** RBD images that are disks, each linked in its directory. */
export class RbdDisks extends RbdImages implements DiskTrees {
  readonly fixedKeys = [];
  private readonly usage = new Map<string, Promise<number | undefined>>();

  async resize(path: string, bytes: number): Promise<void> {
    const whole = Math.ceil(bytes / SECTOR_BYTES) * SECTOR_BYTES;
    if (await isPresent(path)) await this.parts.content.resize(this.placeAt(path).image, whole);
    else await this.attach(await this.allocate(path, whole), path);
  }

  usedBytes(path: string): Promise<number | undefined> {
    const { kind, image } = this.placeAt(path);
    if (kind !== 'volume' || isFalse(this.pool.config['ceph.rbd.du'])) return Promise.resolve(undefined);
    const known = this.usage.get(image);
    if (known !== undefined) return known;
    const asked = this.parts.osd.usedBytes(image, USAGE_LIMIT_MS).catch((error: unknown) => {
      if (error instanceof Fault && error.kind === 'unavailable') return undefined;
      throw error;
    });
    this.usage.set(image, asked);
    setTimeout(() => this.usage.delete(image), USAGE_KEPT_MS).unref();
    return asked;
  }

  cloneImage(image: string, path: string, signal: AbortSignal): Promise<void> {
    return this.cloneBriefly(image, path, signal);
  }

  /** Reads through a clone, so that the volume can be restored or deleted meanwhile. */
  async markChanges(path: string, { reader, mark, since }: DiskMark): Promise<MarkedDisk> {
    const { osd, held, zombies } = this.parts;
    const [{ image }, prefix, view] = [this.placeAt(path), readerPrefix(reader), stagingPath(this.pool.path, 'view')];
    const [now, earlier] = [prefix + mark, prefix + (since ?? '')];
    await osd.snapshot(image, now);
    const own = ((await osd.snapshots(image)) ?? []).filter(({ name }) => name.startsWith(prefix));
    for (const { name } of own) if (name !== now && name !== earlier) await zombies.retireSnapshot(image, name);
    const sizeOf = (snapshot: string): number | undefined => own.find(({ name }) => name === snapshot)?.size;
    const changed = sizeOf(earlier) === sizeOf(now) ? rangesOf(await osd.extents(`${image}@${now}`, earlier)) : undefined;
    const [clone, release] = [this.placeAt(view).image, (): Promise<void> => this.discard(view)];
    try {
      await makePlace(view);
      await osd.protect(`${image}@${now}`);
      await osd.clone(`${image}@${now}`, clone);
      return { device: await held.map(clone), changed, data: async () => rangesOf(await osd.extents(clone)), release };
    } catch (error) {
      await release();
      throw error;
    }
  }

  readonly make = onlyOfFiles;
  readonly makeApart = onlyOfFiles;
  readonly copy = onlyOfFiles;

  protected async attach(device: string, path: string): Promise<void> {
    if (!(await isLinked(path))) await linkDevice(path, device);
  }

  protected async detach(path: string): Promise<void> {
    await unlinkDevices(path);
  }

  /** `TreesWithDisks` has flushed it. */
  protected flush(): Promise<void> {
    return Promise.resolve();
  }

  protected prepareClone(): Promise<void> {
    return Promise.resolve();
  }
}

const rangesOf = (extents: readonly Extent[]): ByteRange[] =>
  merged(extents).map(({ offset, length }) => ({ start: offset, end: offset + length }));

function onlyOfFiles(): never {
  invariant(false, 'a disk is made by its first size');
}
