import { fileDisk, type VolumeDisk } from '../../disk/disk-file.js';
import type { CopySource, VolumeSpec } from '../contract/specs.js';
import { sourcePath } from '../layout/volume-layout.js';
import { requireNoMounts } from '../trees/foreign-objects.js';
import { type Copier, copyVolume } from '../trees/tree-copy.js';
import type { Trash } from '../trees/tree-removal.js';
import type { Trees } from '../trees/trees.js';
import { renameDurably, syncFileSystem } from '../trees/durable.js';
import { mkdir, rename } from '../../host/lanes/files.js';

/** Trees as plain directories. A clone is a copy, with reflinks where the file system has them. */
export class DirTrees implements Trees {
  readonly clonesAtOnce = false;
  readonly movesSnapshotsTogether = true;

  constructor(
    private readonly copier: Copier,
    private readonly trash: Trash,
  ) {}

  async make(path: string): Promise<void> {
    await mkdir(path, { mode: 0o700 });
  }

  async disk(path: string): Promise<VolumeDisk> {
    return fileDisk(path);
  }

  makeApart(path: string): Promise<void> {
    return this.trash.makeApart(path);
  }

  copy(source: CopySource, path: string, signal: AbortSignal): Promise<void> {
    return copyVolume(this.copier, sourcePath(source), path, signal);
  }

  clone(from: string, path: string, signal: AbortSignal): Promise<void> {
    return this.copier.copy(from, path, { signal });
  }

  async cloneImage(image: string, path: string, signal: AbortSignal): Promise<void> {
    await this.makeApart(path);
    await this.clone(image, path, signal);
  }

  freeze(): Promise<boolean> {
    return Promise.resolve(false);
  }

  /** A directory cannot be sealed: any process that could write to it could also unseal it. */
  async seal(): Promise<void> {}

  rewrite(path: string, work: (path: string) => Promise<void>): Promise<void> {
    return work(path);
  }

  async move(from: string, to: string, newVolume?: VolumeSpec): Promise<void> {
    if (newVolume === undefined) await renameDurably(from, to);
    else await rename(from, to);
  }

  syncContent(path: string): Promise<void> {
    return syncFileSystem(path);
  }

  async reach(): Promise<void> {}

  async discard(path: string): Promise<void> {
    await requireNoMounts(path);
    await this.trash.discard(path);
  }
}
