import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import type { Checkpoint } from '@incus/db/repositories/stacks/stacks.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { StoreOf } from '../../../core/store.port.js';
import type { HeldStack } from '../../../projects/stacks/held-stack.js';
import type { Run } from '../../../projects/stacks/stack-operations.js';
import type { Service } from '../../../projects/stacks/stack-services.js';
import { servicesIn } from './checkpoint-objects.js';
import { isRestored } from './checkpoint-record.js';
import { forAll, thaw } from './checkpoint-requests.js';
import { CheckpointTasks } from './checkpoint-tasks.js';

/** Asks the members of the writers to hold them for a checkpoint. */
@Injectable()
export class CheckpointFreezes {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(CheckpointTasks) private readonly tasks: CheckpointTasks,
  ) {}

  async freeze(held: HeldStack, checkpoint: Checkpoint, writers: readonly Service[]): Promise<void> {
    await forAll(membersOf(writers), (member) => {
      const instances = writers.flatMap(({ instance }) => (instance.nodeId === member ? [instance.id] : []));
      return this.tasks.run('freeze', held, { ...checkpoint, member }, { instances });
    });
  }

  /** @throws Fault `conflict` if they were not frozen until now */
  async thaw(held: HeldStack, checkpoint: Checkpoint, writers: readonly Service[]): Promise<void> {
    await forAll(membersOf(writers), async (member) => {
      if (!(await this.tasks.run('thaw', held, { ...checkpoint, member }))) throw conflict('The services were resumed too early');
    });
  }

  /** After a checkpoint that was not completed. Release 0.4.0 may have begun it, whose freezes outlast a daemon. */
  async abandon(run: Run, held: HeldStack, checkpoint: Checkpoint): Promise<void> {
    if (isRestored(held.record.checkpoints)) return;
    const services = servicesIn(this.store, held).filter(({ object }) => checkpoint.running.includes(object.name));
    await forAll(membersOf(services), (member) => this.tasks.run('thaw', held, { ...checkpoint, member }));
    await forAll(services, ({ object }) => thaw(run, object));
  }
}

export const membersOf = (services: readonly Service[]): number[] => [...new Set(services.map(({ instance }) => instance.nodeId))];
