import { Inject, Injectable } from '@nestjs/common';
import { EXIT_STATUS_KEY } from '@incus/api/instances/restart-policy.js';
import { STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { findStackById, stacksWithOpenUpdate } from '@incus/db/repositories/stacks/stacks.repository.js';
import { heldStackId } from '@incus/db/repositories/workflows/workflow-record.js';
import { listWorkflows } from '@incus/db/repositories/workflows/workflows.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { ClusterInstances } from '../../../core/member/own-instances/cluster-instances.js';
import { DerivedFacts } from '../../../core/member/own-instances/derived-facts.js';
import { StoreOf } from '../../../core/store.port.js';
import { ObjectHolds } from '../../../core/workflows/object-holds.js';
import { isMeantToRun } from '../../../instances/core/meant-to-run.js';
import { isCompose } from '../../../projects/stacks/stack-objects.js';
import { progressOf } from '../../../projects/stacks/stack-progress.js';
import { stackNameOf } from '../../../projects/stacks/stack-services.js';

export interface StackName {
  readonly project: string;
  readonly name: string;
}

export interface StackFacts {
  readonly interrupted: readonly StackName[];
  /** Some of their services were stopped, and others run. A service that has failed is a fact of its member. */
  readonly partlyStopped: readonly StackName[];
}

interface Service extends StackName {
  readonly key: string;
  readonly runs: boolean;
}

/** Undefined also for a service whose command has ended. */
function serviceOf(view: View, instance: InstanceRecord): Service | undefined {
  const { project, config } = instance;
  const [set, runs] = [stackNameOf(view, instance), isMeantToRun(instance)];
  if (set === undefined || (!runs && config[EXIT_STATUS_KEY])) return undefined;
  return { project, name: set.slice(STACK_SET_PREFIX.length), key: `${project}/${set}`, runs };
}

/** Finds the stacks that `incus stack list` shows as interrupted or degraded. It asks no service for its state. */
@Injectable()
export class StackFactsReader {
  private readonly services: DerivedFacts<Service>;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ObjectHolds) private readonly holds: ObjectHolds,
    @Inject(ClusterInstances) instances: ClusterInstances,
  ) {
    this.services = new DerivedFacts(instances, 'stack', serviceOf);
  }

  async read(): Promise<StackFacts> {
    const interrupted = this.interrupted();
    const services = await this.services.read();
    const running = new Set<string>();
    const stopped = new Map<string, Service>();
    for (const service of services.values()) {
      if (service.runs) running.add(service.key);
      else stopped.set(service.key, service);
    }
    return { interrupted, partlyStopped: [...stopped.values()].filter(({ key }) => running.has(key)) };
  }

  private interrupted(): StackName[] {
    const suspects = this.store.readNow((view) => {
      const held = listWorkflows(view).flatMap(({ objects }) => findStackById(view, heldStackId(objects)) ?? []);
      return new Map([...held, ...stacksWithOpenUpdate(view)].filter(({ name }) => isCompose(name)).map((stack) => [stack.id, stack]));
    });
    return [...suspects.values()]
      .filter(({ id }) => progressOf(this.store, this.holds, id) === 'Interrupted')
      .map(({ project, name }) => ({ project, name: name.slice(STACK_SET_PREFIX.length) }));
  }
}
