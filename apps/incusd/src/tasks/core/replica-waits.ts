import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { planReplication } from '@incus/db/repositories/replication/replication-plans.js';
import type { Store } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { link } from '../../core/access/caller.js';
import type { Run } from '../../projects/stacks/stack-operations.js';

/** Updates the replicas of those instances that have some, and waits for that. */
export async function updateReplicas(store: Store, run: Run, instances: readonly Pick<InstanceRecord, 'id'>[]): Promise<void> {
  for (const { id } of instances) {
    const plan = await store.read((view) => {
      const instance = findInstanceById(view, id);
      return instance && planReplication(view, instance, isSharedPool);
    });
    if (plan === undefined || plan.targets.length === 0) continue;
    const { project, name } = plan.instance;
    run.progress(`Updating the replicas of ${name}`);
    await run.steps.take({ type: 'send', method: 'POST', url: link(project, 'x-replication', name, 'sync'), body: {} });
  }
}
