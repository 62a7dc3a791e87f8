import { Inject, Injectable } from '@nestjs/common';
import type { ApplyStep } from '@incus/api/server/apply.js';
import type { Store } from '@incus/db/store/store.js';
import { startSteps, stopStep } from './apply/kinds/instance-steps.js';
import { SetWorkflows } from './apply/run/set-workflows.js';
import type { Run } from '../projects/sets/stack-operations.js';
import { servicesIn } from './apply/updates/checkpoint-objects.js';
import type { Service } from '../projects/sets/stack-services.js';
import { StackUpdates } from './apply/updates/stack-updates.js';
import { StoreOf } from '../core/store.port.js';
import { requireSameStack, type StackRef } from './stack-ref.js';

/** Starts and stops the services of a stack, in the order of their dependencies. */
@Injectable()
export class StackPower {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(SetWorkflows) private readonly workflows: SetWorkflows,
    @Inject(StackUpdates) private readonly updates: StackUpdates,
  ) {}

  /** Run-once services run again, as with Compose. */
  start(run: Run, stack: StackRef): Promise<void> {
    return this.take(run, stack, (services) => services.flatMap(({ object }) => startSteps(object)));
  }

  stop(run: Run, stack: StackRef): Promise<void> {
    return this.take(run, stack, (services) => services.toReversed().map(({ object, instance }) => stopStep(object, instance)));
  }

  private take(run: Run, stack: StackRef, stepsFor: (services: readonly Service[]) => ApplyStep[]): Promise<void> {
    return this.workflows.run(this.workflows.task, run, stack.set, async (_, held) => {
      requireSameStack(stack, held);
      await this.updates.clearAway(run, held);
      for (const step of stepsFor(servicesIn(this.store, held))) await run.steps.take(step);
    });
  }
}
