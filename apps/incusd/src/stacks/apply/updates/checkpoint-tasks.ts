import { Inject, Injectable } from '@nestjs/common';
import { conflict, messageOf, notFound } from '@incus/base/fault.js';
import { findNodeById } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Checkpoint } from '@incus/db/repositories/stacks/stacks.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { CheckpointTask } from '../../../core/member/checkpoint-task.js';
import { type Peers, PeersOf } from '../../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import type { HeldStack } from '../../../projects/stacks/held-stack.js';
import type { Run } from '../../../projects/stacks/stack-operations.js';
import { deleteSnapshots } from './checkpoint-objects.js';
import { copiedPaths } from './covered-mounts.js';
import { MemberCheckpoints } from './member-checkpoints.js';

const TASK_MS_MAX = 6 * 3600_000;

type Action = CheckpointTask['action'];
type Result<Name extends Action> = Awaited<ReturnType<MemberCheckpoints[Name]>>;

/** Sends tasks to the member of a checkpoint, because any member can run the workflow. */
@Injectable()
export class CheckpointTasks {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(MemberCheckpoints) private readonly here: MemberCheckpoints,
  ) {}

  /** @param changes What differs from the checkpoint. @returns Undefined, and does nothing, for a checkpoint without a member */
  async run<Name extends Action>(
    action: Name,
    held: HeldStack,
    checkpoint: Checkpoint,
    changes: Partial<CheckpointTask> = {},
  ): Promise<Result<Name> | undefined> {
    const { member, snapshot, changed, volumes, instantMs = 0 } = checkpoint;
    if (member === undefined) return undefined;
    held.workflow.check();
    const task: CheckpointTask = {
      action,
      set: held.record.id,
      snapshot,
      instances: changed.map(({ id }) => id),
      volumes: volumes.map(({ id }) => id),
      paths: copiedPaths(checkpoint),
      sinceMs: instantMs,
      ...changes,
    };
    if (member === this.thisMember.id) return (await this.here[action](task)) as Result<Name>;
    const node = this.store.readNow((view) => findNodeById(view, member));
    if (node === undefined) throw notFound('The cluster member of the stack was removed');
    if (action === 'confirmGate' && !this.peers.gate.hasOn(node, 'closedNics')) throw conflict(`Member ${node.name} is not upgraded yet`);
    return (await this.peers.call(node, 'checkpointTask', task, { timeoutMs: TASK_MS_MAX })).result as Result<Name>;
  }

  /** Deletes all that a checkpoint has stored. */
  async discard(run: Run, held: HeldStack, checkpoint: Checkpoint): Promise<void> {
    await deleteSnapshots(this.store, run, held, checkpoint);
    if (copiedPaths(checkpoint).length > 0) await this.cleanUp('remove', run, held, checkpoint);
  }

  async cleanUp(action: 'release' | 'remove', run: Run, held: HeldStack, checkpoint: Checkpoint): Promise<void> {
    await this.run(action, held, checkpoint).catch((error: unknown) =>
      run.note(`The copies for ${checkpoint.snapshot} are no longer needed, but were not deleted: ${messageOf(error)}`),
    );
  }
}
