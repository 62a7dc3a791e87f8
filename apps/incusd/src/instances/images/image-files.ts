import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault } from '@incus/base/fault.js';
import { Locks } from '@incus/base/locks.js';
import type { ImageFiles } from '@incus/drivers/storage/contract/images.js';
import { Settings } from '../../core/config/settings.js';
import { DaemonFolders } from '../../storage/core/daemon-folders.js';
import { ifPresent, isPresent } from '@incus/drivers/host/files/if-present.js';
import { chmod, mkdtemp, readdir, rename, rm, stat, syncPath } from '@incus/drivers/host/lanes/files.js';

/** Files of one image on their way in: where they lie now. */
export interface IncomingFiles {
  readonly metadataPath: string;
  readonly rootfsPath: string | undefined;
}

const BUILD_PREFIX = 'incus_build_';

/**
 * The image files of this member: INCUS_DIR/images/FINGERPRINT, and FINGERPRINT.rootfs where the image has two.
 *
 * 1. A file under its final name is complete: it gets there by a rename within the same file system.
 * 2. Whoever adds or removes the files of a fingerprint holds its lock ({@link exclusive}).
 * 3. Anything without a record in the database is a leftover and goes at the next start ({@link prune}).
 */
@Injectable()
export class ImageFileStore {
  private readonly locks = new Locks();

  constructor(
    @Settings private readonly settings: Settings,
    @Inject(DaemonFolders) private readonly folders: DaemonFolders,
  ) {}

  exclusive<T>(fingerprint: string, work: () => Promise<T>): Promise<T> {
    return this.folders.use('images', () => this.locks.run(fingerprint, work));
  }

  /** Runs `work`, which reads or writes in the directory, while the images stay where they are. */
  use<T>(work: () => Promise<T>): Promise<T> {
    return this.folders.use('images', work);
  }

  /** Where images lie, and where those on their way in get directories of their own. */
  get folder(): string {
    return this.settings.paths.images;
  }

  /** Runs `work` with an empty directory beside the images, which is gone afterwards, come what may. */
  inBuildFolder<T>(work: (folder: string) => Promise<T>): Promise<T> {
    return this.use(async () => {
      const folder = await mkdtemp(join(this.folder, BUILD_PREFIX));
      try {
        return await work(folder);
      } finally {
        await this.removeBuildFolder(folder);
      }
    });
  }

  async removeBuildFolder(folder: string): Promise<void> {
    await rm(folder, { recursive: true, force: true });
  }

  /**
   * What an unpacker needs to know.
   * @throws Fault `unavailable` when this member does not have the files.
   */
  async locate(fingerprint: string): Promise<ImageFiles> {
    const metadataPath = this.path(fingerprint);
    if (!(await isPresent(metadataPath))) throw new Fault('unavailable', 'Image not available on any online member');
    const rootfsPath = `${metadataPath}.rootfs`;
    return { fingerprint, metadataPath, rootfsPath: (await isPresent(rootfsPath)) ? rootfsPath : undefined };
  }

  /**
   * A fingerprint does not say where the first file ends. The same bytes, cut elsewhere, must not replace an image of other projects.
   * @throws Fault `conflict`
   */
  async requireSameParts(fingerprint: string, files: IncomingFiles): Promise<void> {
    const kept = await sizesOf({ metadataPath: this.path(fingerprint), rootfsPath: `${this.path(fingerprint)}.rootfs` });
    const given = await sizesOf(files);
    // With a different total, the kept files are missing or damaged.
    if (kept.first !== given.first && kept.total === given.total)
      throw conflict(`Image ${fingerprint} exists on this server with the same content, but split into different files`);
  }

  /** Moves files to their final place. Those of the same image already there are replaced. */
  async place(fingerprint: string, files: IncomingFiles): Promise<void> {
    if (files.rootfsPath !== undefined) await moveTo(files.rootfsPath, `${this.path(fingerprint)}.rootfs`);
    await moveTo(files.metadataPath, this.path(fingerprint));
    // The record comes next, and must not outlive the new names in a power cut.
    await syncPath(this.folder);
  }

  async remove(fingerprint: string): Promise<void> {
    await rm(this.path(fingerprint), { force: true });
    await rm(`${this.path(fingerprint)}.rootfs`, { force: true });
  }

  /** Removes what belongs to no image: build directories of a daemon that was killed, files whose record is gone. */
  async prune(known: ReadonlySet<string>): Promise<readonly string[]> {
    const names = await readdir(this.folder);
    const leftovers = names.filter((name) => !known.has(name.split('.')[0] ?? name));
    for (const name of leftovers) await rm(join(this.folder, name), { recursive: true, force: true });
    return leftovers;
  }

  private path(fingerprint: string): string {
    return join(this.folder, fingerprint);
  }
}

async function sizesOf({ metadataPath, rootfsPath }: IncomingFiles): Promise<{ readonly first: number; readonly total: number }> {
  const sizeOf = async (path: string | undefined): Promise<number> => (path === undefined ? 0 : ((await ifPresent(stat(path)))?.size ?? 0));
  const first = await sizeOf(metadataPath);
  return { first, total: first + (await sizeOf(rootfsPath)) };
}

async function moveTo(from: string, to: string): Promise<void> {
  await chmod(from, 0o600);
  await syncPath(from);
  await rename(from, to);
}
