import { Inject, Injectable } from '@nestjs/common';
import { listNodes } from '@incus/db/repositories/cluster/nodes.repository.js';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { MovableInstance } from '@incus/scheduler/evacuation.js';
import { StoreOf } from '../../core/store.port.js';
import { ClusterCpus } from '../../instances/placement/cluster-cpus.service.js';
import { MemoryObstacles } from '../../instances/placement/memory-obstacles.js';

/** Tells the planners which members cannot take the memory of a VM or a container. */
@Injectable()
export class MemoryRefusals {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ClusterCpus) private readonly cpus: ClusterCpus,
    @Inject(MemoryObstacles) private readonly obstacles: MemoryObstacles,
  ) {}

  async addedTo(instances: readonly MovableInstance[]): Promise<MovableInstance[]> {
    const recordsOf = (some: readonly MovableInstance[]): InstanceRecord[] =>
      this.store.readNow((view) => some.flatMap(({ id }) => findInstanceById(view, id) ?? []));
    const members = this.store.readNow(listNodes).filter((node) => node.state !== 'pending' && !isWitness(node));
    const [machines, containers] = [instances.filter((one) => one.canMoveLive), instances.filter((one) => one.keepsMemory)];
    const [refusals, outlooks] = await Promise.all([
      this.cpus.refusals(recordsOf(machines)),
      this.obstacles.outlooks(recordsOf(containers), members),
    ]);
    return instances.map((instance) => {
      const { obstacle, refusals: own } = outlooks.get(instance.id) ?? {};
      return { ...instance, memoryObstacle: obstacle, cpuRefusals: own ?? refusals.get(instance.id) };
    });
  }
}
