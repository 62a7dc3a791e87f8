import { fileDisk, type VolumeDisk } from '../../disk/disk-file.js';
import type { CopySource, VolumeSpec } from '../contract/specs.js';
import { sourcePath } from '../layout/volume-layout.js';
import { requireNoMounts } from '../trees/foreign-objects.js';
import { type Copier, copyVolume } from '../trees/tree-copy.js';
import type { Trash } from '../trees/tree-removal.js';
import type { Trees } from '../trees/trees.js';
import { renameDurably, syncPool } from '../trees/durable.js';
import { mkdir, rename } from '../../host/lanes/files.js';
import type { Draft } from '../contract/snapshots.js';
import { type OnProblem, reporting } from '../programs/programs.js';
import { discardStaged } from '../trees/discard-staged.js';
import { canDraft, Mirror } from '../trees/mirror.js';

/** Trees as plain directories. A clone is a copy, with reflinks where the file system has them. */
export class DirTrees implements Trees {
  readonly clonesAtOnce = false;
  readonly movesSnapshotsTogether = true;
  /** By the path of the source. */
  private readonly drafts = new Map<string, Mirror>();

  constructor(
    private readonly copier: Copier,
    private readonly trash: Trash,
    private readonly sidecar: string,
    private readonly onProblem: OnProblem,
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

  async draft(source: CopySource, path: string, signal: AbortSignal): Promise<Draft | undefined> {
    const from = sourcePath(source);
    if (!(await canDraft(from))) return undefined;
    // The checkpoint of a stack drafts all its volumes before it asks for their snapshots.
    if (this.drafts.has(from)) return { release: () => Promise.resolve() };
    const mirror = await Mirror.open({ sidecar: this.sidecar, source: from, target: path });
    const discard = (): Promise<void> => this.discardDraft(mirror);
    try {
      await mirror.draft(signal);
    } catch (error) {
      await discard();
      throw error;
    }
    if (this.drafts.has(from)) return { release: discard };
    this.drafts.set(from, mirror);
    return {
      release: async () => {
        if (this.drafts.get(from) !== mirror) return;
        this.drafts.delete(from);
        await discard();
      },
    };
  }

  async copy(source: CopySource, path: string, signal: AbortSignal): Promise<void> {
    const from = sourcePath(source);
    const mirror = this.drafts.get(from);
    if (mirror === undefined) return copyVolume(this.copier, from, path, signal);
    this.drafts.delete(from);
    try {
      await mirror.finish(signal);
      await rename(mirror.order.target, path);
    } catch (error) {
      await this.discardDraft(mirror);
      throw error;
    }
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

  syncContent(poolPath: string): Promise<void> {
    return syncPool(poolPath);
  }

  async reach(): Promise<void> {}

  async discard(path: string): Promise<void> {
    await requireNoMounts(path);
    await this.trash.discard(path);
  }

  private discardDraft(mirror: Mirror): Promise<void> {
    const { target } = mirror.order;
    return reporting(this.onProblem, `Failed to remove "${target}". The next start tries again`, async () => {
      try {
        await mirror.close();
      } finally {
        await discardStaged(this, target, this.onProblem);
      }
    });
  }
}
