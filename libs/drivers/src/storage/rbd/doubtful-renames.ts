import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { Locks } from '@incus/base/locks.js';
import { readPoolRecord, writeRecord } from '../../host/files/record-file.js';
import type { PoolSpec } from '../contract/specs.js';
import { HOLDS } from '../layout/volume-layout.js';
import { type OnProblem, reporting } from '../programs/programs.js';
import { readdir, rm } from '../../host/lanes/files.js';
import type { ImageLocks } from './image-locks.js';
import type { OsdPool } from './osd-pool.js';
import { volumesOfImage } from './rbd-names.js';

export interface SnapshotName {
  /** Undefined: the snapshot is new. */
  readonly from?: string;
  readonly to: string;
}

interface Rename {
  /** Of the image. A rename keeps it. */
  readonly id: string;
  readonly from: string;
  readonly to: string;
  /** The image keeps its name, and a snapshot gets one. */
  readonly snapshot?: SnapshotName;
}

const SUFFIX = '.rename';

/** Ceph may apply a rename or a snapshot whose command has timed out. The caller has reported a failure, so the change is undone. */
export class DoubtfulRenames {
  private readonly directory: string;
  private readonly open = new Map<string, Rename>();
  private readonly fileLocks = new Locks();

  constructor(
    private readonly pool: PoolSpec,
    private readonly osd: OsdPool,
    private readonly locks: ImageLocks,
  ) {
    this.directory = join(pool.path, HOLDS);
  }

  async rename(rename: Rename): Promise<void> {
    await this.undo(rename.from, rename.to);
    try {
      await this.apply(rename);
    } catch (error) {
      if (error instanceof Fault && error.kind === 'unavailable') {
        const file = join(this.directory, rename.id + SUFFIX);
        await writeRecord(file, rename).finally(() => this.open.set(file, rename));
      }
      throw error;
    }
  }

  /** Undoes those of an earlier daemon. @returns whether there were any */
  async recover(onProblem: OnProblem): Promise<boolean> {
    const files = (await readdir(this.directory)).filter((name) => name.endsWith(SUFFIX)).map((name) => join(this.directory, name));
    for (const file of files) {
      const rename = await readPoolRecord<Rename>(file);
      if (rename === undefined) await rm(file);
      else this.open.set(file, rename);
    }
    for (const { from } of this.open.values())
      await reporting(onProblem, `Failed to undo the rename of RBD image "${from}". Its next use tries again`, () => this.undo(from));
    return files.length > 0;
  }

  /** Call before an image is used by its name. @throws Fault `unavailable` while Ceph is silent */
  async undo(...images: readonly string[]): Promise<void> {
    for (const [file, rename] of this.open) {
      if (!images.includes(rename.from) && !images.includes(rename.to)) continue;
      await this.fileLocks.run(file, async () => {
        if (this.open.get(file) !== rename) return;
        await this.undoOne(rename);
        await rm(file, { force: true });
        this.open.delete(file);
      });
    }
  }

  private apply({ from, to, snapshot }: Rename): Promise<void> {
    if (snapshot === undefined) return this.osd.rename(from, to);
    return snapshot.from === undefined ? this.osd.snapshot(to, snapshot.to) : this.osd.renameSnapshot(to, snapshot.from, snapshot.to);
  }

  private async undoSnapshot(id: string, image: string, { from, to }: SnapshotName): Promise<void> {
    const names = ((await this.osd.snapshots(image)) ?? []).map(({ name }) => name);
    if (!names.includes(to) || (await this.osd.info(image))?.id !== id) return;
    if (from === undefined) await this.osd.removeSnapshot(`${image}@${to}`);
    else if (!names.includes(from)) await this.osd.renameSnapshot(image, to, from);
  }

  /** `rbd rename` adds the new name, changes the pool's list, and removes the old name. It may have stopped after any of these. */
  private async undoOne({ id, from, to, snapshot }: Rename): Promise<void> {
    // A different member may have taken the volume since, and renamed it with success.
    const holder = await this.locks.holderOf(id);
    const isTaken = holder !== undefined && holder.member !== (this.pool.member ?? '');
    const isElsewhere = volumesOfImage(to).some((volume) => this.pool.sharing?.isElsewhere(volume));
    // While a departed volume is still locked here, its next member has not touched its snapshots.
    if (isTaken || (isElsewhere && (snapshot === undefined || holder === undefined))) return;
    if (snapshot !== undefined) return this.undoSnapshot(id, to, snapshot);
    const listed = (await this.osd.list()) ?? [];
    const isOwn = async (image: string): Promise<boolean> => (await this.osd.info(image))?.id === id;
    for (const image of [from, to]) if (!listed.includes(image) && (await isOwn(image))) await this.osd.removeUnlistedName(image);
    // If a different image has the former name by now, the volume was deleted or replaced.
    if (listed.includes(to) && (await isOwn(to))) await this.osd.tryRename(to, from);
  }
}
