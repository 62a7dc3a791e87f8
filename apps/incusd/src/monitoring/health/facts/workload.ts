import { Inject, Injectable } from '@nestjs/common';
import { clock } from '../../../core/clock.js';
import { InstanceAclsReconciler } from '../../../instances/update/instance-acls.reconciler.js';
import type { MemberFacts, WorkloadFacts } from '../../../core/member/member-facts.js';
import { NetworksReconciler } from '../../../networks/reconcile/networks.reconciler.js';
import { PoolsReconciler } from '../../../storage/pools/pools.reconciler.js';
import { InstanceTroubles } from './instance-troubles.js';
import { PoolUsage } from './pool-usage.js';
import { SnapshotAges } from './snapshot-ages.js';

/** Gathers the state of the objects on this member, for health checks and for metrics. It works only when asked. */
@Injectable()
export class Workload {
  constructor(
    @Inject(PoolUsage) private readonly pools: PoolUsage,
    @Inject(InstanceTroubles) private readonly instances: InstanceTroubles,
    @Inject(SnapshotAges) private readonly snapshots: SnapshotAges,
    @Inject(PoolsReconciler) private readonly poolsReconciler: PoolsReconciler,
    @Inject(NetworksReconciler) private readonly networksReconciler: NetworksReconciler,
    @Inject(InstanceAclsReconciler) private readonly aclsReconciler: InstanceAclsReconciler,
  ) {}

  /** Apart from {@link read}, because metrics do not need it. */
  toRestart(): MemberFacts['toRestart'] {
    return this.instances.toRestart();
  }

  async read(): Promise<WorkloadFacts> {
    return {
      pools: await this.pools.read(),
      stalls: this.pools.stalls(),
      failures: [...this.poolsReconciler.failed, ...this.networksReconciler.failed, ...this.aclsReconciler.failed],
      instances: await this.instances.read(),
      recentFailures: await this.instances.recentFailures(),
      unhealthy: this.instances.unhealthy(),
      unproven: await this.instances.unproven(),
      snapshots: await this.snapshots.read(clock.nowMs()),
      unread: this.instances.unread(),
    };
  }
}
