import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import { run } from '../../host/programs/process.js';
import { unpackImage } from '../../image/packing/image-unpack.js';
import { corruptionOf } from '../../image/archive/corrupt-archive.js';
import type { VolumeDisk } from '../../disk/disk-file.js';
import type { ImageFiles, ProgressReport } from '../contract/images.js';
import type { VolumeSpec } from '../contract/specs.js';
import { isImageEntry } from './foreign-objects.js';
import { reporting } from '../programs/programs.js';
import { SharedLock } from '../../host/shared-lock.js';
import { chmod, readdir } from '../../host/lanes/files.js';
import type { Trees } from './trees.js';
import { discardStaged } from './discard-staged.js';

const SYNC_TIME_MS_MAX = 3600 * 1000;

/** An image that is unpacked once more, into another kind of tree: `images/FINGERPRINT_NAME`. */
export interface ImageVariant {
  readonly name: string;
  readonly config: VolumeSpec['config'];
}

/** The name of an unpacked image in its directory. */
export const IMAGE_NAME = /^[0-9a-f]{64}(_[a-z0-9]+)?$/;

type WantedImage = ImageFiles & { readonly variant?: ImageVariant | undefined };

const nameOf = ({ fingerprint, variant }: WantedImage): string => (variant === undefined ? fingerprint : `${fingerprint}_${variant.name}`);

interface CachedImage {
  /** Copying from the image shares it; moving or removing it excludes everyone. */
  readonly lock: SharedLock;
  /** Where it is now. Undefined: not unpacked. */
  path: string | undefined;
  /** The unpacking in progress. Other requests for the image wait for it. */
  unpacking: Promise<string> | undefined;
}

/**
 * The unpacked images of one pool.
 *
 * 1. `images/FINGERPRINT` is complete and on disk: a tree gets that name only after the file system was synced. A power
 *    cut can therefore not leave a cached image with empty files in it, which every later container would inherit.
 * 2. Until then it is used from the staging directory, which is emptied when the pool is mounted.
 * 3. Nothing writes to an unpacked image.
 */
export class ImageCache {
  private readonly images = new Map<string, CachedImage>();
  private readonly background = new Set<Promise<void>>();
  private readonly stopped = new AbortController();

  constructor(
    private readonly folder: string,
    private readonly staging: string,
    private readonly trees: Pick<Trees, 'makeApart' | 'disk' | 'move' | 'seal' | 'discard' | 'findImage'>,
    private readonly onProblem: (what: string, error: unknown) => void,
  ) {}

  /** Finds what earlier runs of the daemon unpacked, and removes half-made images of stock servers. Other entries are not ours. */
  async load(): Promise<void> {
    for (const name of (await readdir(this.folder)).filter(isImageEntry)) {
      const path = join(this.folder, name);
      const isComplete = IMAGE_NAME.test(name);
      if (isComplete) this.entry(name).path = path;
      // A crash may have come before the seal.
      await reporting(this.onProblem, `Failed to load the unpacked image "${path}"`, () =>
        isComplete ? this.trees.seal(path) : this.trees.discard(path),
      );
    }
  }

  /** Runs `work` with the path of the unpacked image, which stays in place until `work` ends. Unpacks it first if needed. */
  async use<T>(
    image: WantedImage,
    onProgress: (report: ProgressReport) => void,
    signal: AbortSignal,
    work: (path: string) => Promise<T>,
  ): Promise<T> {
    const entry = this.entry(nameOf(image));
    for (;;) {
      await this.follow(entry, nameOf(image));
      const unpacked = await this.ensure(entry, image, onProgress, signal);
      const used = entry.lock.shared(async () => (entry.path === undefined ? undefined : { result: await work(entry.path) }));
      if (unpacked !== undefined) this.inBackground(this.persist(entry, nameOf(image), unpacked, used));
      const outcome = await used;
      // The image was removed between unpacking and use, so it is unpacked again.
      if (outcome !== undefined) return outcome.result;
    }
  }

  /** Runs `work` with the path of the unpacked image. Returns false, without running it, if the image is not unpacked. */
  async useIfPresent(fingerprint: string, work: (path: string) => Promise<void>): Promise<boolean> {
    const entry = this.images.get(fingerprint);
    if (entry === undefined) return false;
    return await entry.lock.shared(async () => {
      if (entry.path === undefined) return false;
      await work(entry.path);
      return true;
    });
  }

  async remove(fingerprint: string): Promise<void> {
    for (const [name, entry] of this.images) if (name.split('_')[0] === fingerprint) await this.discard(entry);
  }

  private async discard(entry: CachedImage): Promise<void> {
    // The caller that started the unpacking gets its failure.
    await Promise.allSettled([entry.unpacking]);
    await entry.lock.exclusive(async () => {
      if (entry.path === undefined) return;
      await this.trees.discard(entry.path);
      entry.path = undefined;
    });
  }

  /** Resolves when every unpacked image has its lasting name. */
  async settled(): Promise<void> {
    await Promise.all(this.background);
  }

  /** Ends background work. */
  async stop(): Promise<void> {
    this.stopped.abort();
    await Promise.all(this.background);
  }

  private entry(fingerprint: string): CachedImage {
    let entry = this.images.get(fingerprint);
    if (entry === undefined) {
      entry = { lock: new SharedLock(), path: undefined, unpacking: undefined };
      this.images.set(fingerprint, entry);
    }
    return entry;
  }

  /** Learns what other members have done with the image. */
  private async follow(entry: CachedImage, name: string): Promise<void> {
    if (this.trees.findImage === undefined) return;
    const lasting = join(this.folder, name);
    const isAtRest = (): boolean => entry.unpacking === undefined && (entry.path ?? lasting) === lasting;
    await entry.lock.shared(async () => {
      const isThere = isAtRest() && (await this.trees.findImage?.(lasting)) === true;
      if (isAtRest()) entry.path = isThere ? lasting : undefined;
    });
  }

  /** @returns The path in the staging directory, if this call has unpacked the image */
  private async ensure(
    entry: CachedImage,
    image: WantedImage,
    onProgress: (report: ProgressReport) => void,
    signal: AbortSignal,
  ): Promise<string | undefined> {
    while (entry.path === undefined) {
      if (entry.unpacking === undefined) {
        entry.unpacking = this.unpack(entry, image, onProgress, signal).finally(() => {
          entry.unpacking = undefined;
        });
        return await entry.unpacking;
      } else {
        // The request that unpacks may be cancelled by its client. Then the next one tries.
        await untilAborted(
          entry.unpacking.catch(() => undefined),
          signal,
        );
      }
    }
    return undefined;
  }

  private async unpack(
    entry: CachedImage,
    image: WantedImage,
    onProgress: (report: ProgressReport) => void,
    signal: AbortSignal,
  ): Promise<string> {
    const path = join(this.staging, `image-${randomBytes(8).toString('hex')}`);
    await this.trees.makeApart(path, { type: 'image', diskName: nameOf(image), config: image.variant?.config ?? {} });
    try {
      await unpackInto(image, path, await this.trees.disk(path), onProgress, signal);
      // Nobody but root may pass: the image can hold set-user-id programs that local users must not reach.
      await chmod(path, 0o100);
    } catch (error) {
      await discardStaged(this.trees, path, this.onProblem);
      throw error;
    }
    entry.path = path;
    return path;
  }

  /** Syncs the new tree and gives it its lasting name. It waits for the first use, which the sync would slow down. */
  private async persist(entry: CachedImage, name: string, path: string, firstUse: Promise<unknown>): Promise<void> {
    // The caller of that use reports its failure.
    await Promise.allSettled([firstUse]);
    if (entry.path !== path) return;
    const result = await run(['sync', '--file-system', '--', path], { timeoutMs: SYNC_TIME_MS_MAX, signal: this.stopped.signal });
    if (result.exitCode !== 0) throw new Error(result.stderr.trim());
    await entry.lock.exclusive(async () => {
      if (entry.path !== path) return;
      const lasting = join(this.folder, name);
      await this.trees.move(path, lasting);
      entry.path = lasting;
      await this.trees.seal(lasting);
    });
  }

  private inBackground(work: Promise<void>): void {
    const watched = work
      .catch((error: unknown) => {
        // The image stays in use from staging; the next daemon unpacks it again.
        if (!this.stopped.signal.aborted) this.onProblem('Failed to keep an unpacked image', error);
      })
      .finally(() => this.background.delete(watched));
    this.background.add(watched);
  }
}

/** Fills an empty tree. @throws Fault `invalid` for a damaged image */
export async function unpackInto(
  image: ImageFiles,
  path: string,
  disk: VolumeDisk,
  onProgress: (report: ProgressReport) => void,
  signal: AbortSignal,
): Promise<void> {
  const startedMs = performance.now();
  try {
    await unpackImage(image, path, {
      signal,
      disk,
      onProgress: (readBytes, totalBytes) => onProgress(reportOf(readBytes, totalBytes, performance.now() - startedMs)),
    });
  } catch (error) {
    const damage = corruptionOf(error);
    if (damage === undefined) throw error;
    throw invalid(`The image is damaged: ${damage}. Delete it and import it again`);
  }
}

function reportOf(readBytes: number, totalBytes: number, elapsedMs: number): ProgressReport {
  return {
    percent: totalBytes > 0 ? Math.min(100, Math.floor((readBytes * 100) / totalBytes)) : undefined,
    processedBytes: readBytes,
    bytesPerSecond: elapsedMs > 0 ? Math.round((readBytes * 1000) / elapsedMs) : 0,
  };
}

/** Waits for work that continues after an abort. @throws the signal's reason when that comes first */
async function untilAborted(work: Promise<unknown>, signal: AbortSignal): Promise<void> {
  signal.throwIfAborted();
  let giveUp: () => void = () => undefined;
  const aborted = new Promise<void>((resolve) => {
    giveUp = resolve;
  });
  signal.addEventListener('abort', giveUp, { once: true });
  await Promise.race([work, aborted]);
  signal.removeEventListener('abort', giveUp);
  signal.throwIfAborted();
}
