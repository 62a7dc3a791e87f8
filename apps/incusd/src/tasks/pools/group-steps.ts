import { Inject, Injectable } from '@nestjs/common';
import { isKeptReady } from '@incus/api/instances/lifetime.js';
import { hasStatus } from '@incus/client/api-error.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { holdersOf } from '@incus/db/repositories/admission/disk-volumes.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { MovableInstances } from '../../cluster/evacuation/movable-instances.js';
import { link } from '../../core/access/caller.js';
import { StoreOf } from '../../core/store.port.js';
import { updateReplicas } from '../core/replica-waits.js';
import { fewOf, joined, shown, type Task } from '../core/task.js';
import { GroupMoveWorkflow } from './group-move-workflow.js';
import type { MoveGroup } from './pool-content.js';
import { type Pools, reachObstacles, stopObstacles } from './pool-obstacles.js';

function lineOf({ roots, volumes }: MoveGroup, restarted: readonly InstanceRecord[], isLive: boolean): string {
  const moved = [...roots.map((one) => `instance ${shown(one)}`), ...volumes.map((one) => `volume ${shown(one)}`)].join(', ');
  if (isLive) return `Move ${moved} while it runs`;
  return restarted.length === 0 ? `Move ${moved}` : `Move ${moved}. This restarts ${fewOf(restarted.map(shown))}`;
}

/** The steps that move instances and custom volumes to a different pool. */
@Injectable()
export class GroupSteps {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(MovableInstances) private readonly movable: MovableInstances,
    @Inject(GroupMoveWorkflow) private readonly workflow: GroupMoveWorkflow,
  ) {}

  async plan(client: IncusClient, pools: Pools, groups: readonly MoveGroup[]): Promise<Task> {
    const running = await this.movable.running(groups.flatMap(({ instances }) => instances));
    const parts: Partial<Task>[] = [];
    for (const group of groups) {
      const [first] = group.instances;
      const isReady = first !== undefined && isKeptReady(first.config) && group.volumes.length === 0;
      parts.push(isReady ? replacement(this.store, first) : await this.move(client, pools, group, running));
    }
    return joined(parts);
  }

  private async move(client: IncusClient, pools: Pools, group: MoveGroup, running: ReadonlySet<number>): Promise<Partial<Task>> {
    const runners = group.instances.filter(({ id }) => running.has(id));
    const isLive = runners.length > 0 && (await movesLive(client, group, pools.to.name));
    const restarted = isLive ? [] : runners;
    const membersOfUsers: Parameters<typeof reachObstacles>[2] = (volume) =>
      this.store.readNow((view) => holdersOf(view, volume).map(({ nodeId }) => nodeId));
    return {
      obstacles: [...restarted.flatMap(stopObstacles), ...reachObstacles(pools, group, membersOfUsers)],
      notes: restarted.length === 0 ? [] : ['An instance that restarts stays stopped while the data of its step is copied'],
      steps: [
        {
          lines: [lineOf(group, restarted, isLive)],
          make: async (run) => {
            await this.workflow.run(run, group, { from: pools.from.name, to: pools.to.name, isLive });
            await updateReplicas(this.store, run, group.instances);
          },
        },
      ],
    };
  }
}

/** The move's own plan says whether it works for a VM that runs. */
async function movesLive(client: IncusClient, { instances, volumes }: MoveGroup, pool: string): Promise<boolean> {
  const [only] = instances;
  if (only?.type !== 'virtual-machine' || instances.length > 1 || volumes.length > 0) return false;
  const post = { action: 'move', move: { name: only.name, migration: true, pool, live: true } };
  return client.post(link(only.project, 'instances', only.name, 'x-plan'), post).then(
    () => true,
    (error: unknown) => (hasStatus(error, 400) || hasStatus(error, 501) ? false : Promise.reject(error as Error)),
  );
}

/** It is ephemeral, and its member creates the next one by the changed profile. */
const replacement = (store: Store, instance: InstanceRecord): Partial<Task> => ({
  steps: [
    {
      lines: [`Replace instance ${shown(instance)}, which is kept ready for runs`],
      async make(run) {
        // A run may have taken it since the plan.
        const now = await store.read((view) => findInstanceById(view, instance.id));
        if (now !== undefined && isKeptReady(now.config))
          await run.steps.take({ type: 'stop', url: link(now.project, 'instances', now.name, 'state'), seconds: 1 });
      },
    },
  ],
});
