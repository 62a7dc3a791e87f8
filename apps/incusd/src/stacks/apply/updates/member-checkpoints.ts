import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import { listInstancesByIds } from '@incus/db/repositories/instances/instances.repository.js';
import { findVolumeById, type StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { hasChangedSince } from '@incus/drivers/host/disks/tree-facts.js';
import type { Draft } from '@incus/drivers/storage/contract/snapshots.js';
import { FILE_TICK_MS } from '@incus/drivers/storage/transport/doubted-files.js';
import type { Mirror } from '@incus/drivers/storage/trees/mirror.js';
import { clock } from '../../../core/clock.js';
import type { CheckpointTask } from '../../../core/member/checkpoint-task.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import { rootVolumeOf } from '../../../instances/core/root-volume.js';
import { UpdateGates } from '../../../instances/ports/update-gates.js';
import { activePath } from '../../../storage/core/usable-pool.js';
import { refOf } from '../../../storage/core/volume-names.js';
import { PoolMounts } from '../../../storage/pools/pool-mounts.js';
import { forAll } from './checkpoint-requests.js';
import type { DataKey } from './covered-mounts.js';
import { type ExaminedPath, HostPathCopies } from './host-path-copies.js';
import { MemberFreezes } from './member-freezes.js';
import { type CopiedVolume, requireRoomForRollback } from './pool-room.js';

/** What was copied ahead for the checkpoint of one set. */
interface Drafts {
  readonly ofVolumes: Draft[];
  readonly ofPaths: Mirror[];
  readonly ended: AbortController;
  work?: Promise<void>;
}

/** The actions of a {@link CheckpointTask}, on the member that has the stack. */
@Injectable()
export class MemberCheckpoints {
  /** By the ID of the set. */
  private readonly drafts = new Map<number, Drafts>();

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(HostPathCopies) private readonly copies: HostPathCopies,
    @Inject(MemberFreezes) private readonly freezes: MemberFreezes,
    @Inject(UpdateGates) private readonly gates: UpdateGates,
  ) {}

  examine({ paths }: CheckpointTask): Promise<ExaminedPath[]> {
    return Promise.all(paths.map((path) => this.copies.examine(path)));
  }

  /** Copies ahead while the services run. {@link release} follows, also after a failure. */
  async draft(task: CheckpointTask): Promise<void> {
    await this.release(task);
    const drafts: Drafts = { ofVolumes: [], ofPaths: [], ended: new AbortController() };
    this.drafts.set(task.set, drafts);
    drafts.work = this.fill(drafts, task);
    await drafts.work;
  }

  confirmGate(_task: CheckpointTask): Promise<void> {
    return this.gates.confirm();
  }

  freeze({ set, instances }: CheckpointTask): Promise<void> {
    return this.freezes.freeze(set, instances);
  }

  /** @returns Whether they were still frozen. */
  thaw({ set }: CheckpointTask): Promise<boolean> {
    return this.freezes.thaw(set);
  }

  /** Completes the copies of the host paths, while their writers are held. @returns A time before every later change of a file */
  async copy({ set }: CheckpointTask): Promise<number> {
    const drafts = this.drafts.get(set);
    if (drafts === undefined) throw conflict('The daemon of the stack was restarted');
    drafts.work = forAll(drafts.ofPaths, (mirror) => mirror.finish(drafts.ended.signal));
    await drafts.work;
    return clock.nowMs() - FILE_TICK_MS;
  }

  /** Ends the drafts, and makes the copies durable. */
  async release({ set }: CheckpointTask): Promise<void> {
    const drafts = this.drafts.get(set);
    if (drafts === undefined) return;
    drafts.ended.abort(conflict('The run was cancelled'));
    // Its own caller gets a failure.
    await Promise.allSettled([drafts.work]);
    this.drafts.delete(set);
    await forAll(drafts.ofVolumes, (draft) => draft.release());
    await forAll(drafts.ofPaths, (mirror) => mirror.close());
    if (drafts.ofPaths.length > 0) await this.copies.sync();
  }

  async findUnwritten(task: CheckpointTask): Promise<DataKey[]> {
    const places = new Map<DataKey, string>(task.paths.map((path) => [path, path]));
    for (const volume of this.volumesOf(task)) places.set(volume.id, await activePath(this.mounts.usable(volume.pool), refOf(volume)));
    const unwritten: DataKey[] = [];
    for (const [key, path] of places) if (!(await hasChangedSince(path, task.sinceMs))) unwritten.push(key);
    return unwritten;
  }

  findLost(task: CheckpointTask): Promise<string[]> {
    return this.copies.findLost(task);
  }

  checkRestore(task: CheckpointTask): Promise<void> {
    return this.copies.checkRestore(task);
  }

  rescue(task: CheckpointTask): Promise<string> {
    return this.copies.rescue(task);
  }

  restore(task: CheckpointTask): Promise<void> {
    return this.copies.restore(task);
  }

  remove(task: CheckpointTask): Promise<void> {
    return this.copies.remove(task);
  }

  private async fill({ ofVolumes, ofPaths, ended: { signal } }: Drafts, task: CheckpointTask): Promise<void> {
    await this.copies.checkCheckpoint(task);
    const instances = this.store.readNow((view) => listInstancesByIds(view, task.instances));
    const roots = instances.filter(({ nodeId }) => nodeId === this.thisMember.id).map(rootVolumeOf);
    if (task.restored !== undefined) {
      const ofRoots = roots.map((root) => ({ pool: root.pool, ref: refOf(root), isRestored: true }));
      await requireRoomForRollback(this.mounts, [...ofRoots, ...this.copiedVolumesOf(task, task.restored)]);
    }
    await forAll([...roots, ...this.volumesOf(task)], async (volume) => {
      const { driver, spec } = this.mounts.usable(volume.pool);
      const draft = await driver.snapshots.draft?.(spec, { pool: spec, from: refOf(volume) }, signal);
      if (draft === undefined) return;
      ofVolumes.push(draft);
      // The snapshot is synced while the services are held, and then has only the last changes to write.
      await driver.pools.sync?.(spec);
    });
    for (const path of task.paths) ofPaths.push(await this.copies.begin(task, path));
    await forAll(ofPaths, (mirror) => mirror.draft(signal));
  }

  private copiedVolumesOf(task: CheckpointTask, restored: readonly number[]): CopiedVolume[] {
    return this.volumesHere(task).map((volume) => ({ pool: volume.pool, ref: refOf(volume), isRestored: restored.includes(volume.id) }));
  }

  /** Those with files that this member can read. */
  private volumesOf(task: CheckpointTask): StorageVolumeRecord[] {
    return this.volumesHere(task).filter(({ contentType }) => contentType === 'filesystem');
  }

  private volumesHere({ volumes }: CheckpointTask): StorageVolumeRecord[] {
    const { id: here } = this.thisMember;
    return this.store
      .readNow((view) => volumes.flatMap((id) => findVolumeById(view, id) ?? []))
      .filter(({ nodeId = here }) => nodeId === here);
  }
}
