import { Controller, Inject } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import type { Store } from '@incus/db/store/store.js';
import { type AnswerTo, Serves } from '../core/http/internal-route.js';
import { sync } from '../core/http/reply.js';
import type { ApplyFailure } from '../core/member/apply-failures.js';
import type { RequestOf } from '../core/member/internal-calls.js';
import { NetworkAclsService } from '../networks/acls/network-acls.service.js';
import { NetworksReconciler } from '../networks/reconcile/networks.reconciler.js';
import { PoolsReconciler } from '../storage/pools/pools.reconciler.js';
import { StoreOf } from '../core/store.port.js';
import { ClusterCertificateReconciler } from './members/cluster-certificate.reconciler.js';

/** The member that sends the request has committed the change, so this replica receives it soon. */
const CATCH_UP_MS = 10_000;

/** Requests of other members to apply committed changes on this host. */
@Controller()
export class ReconcileController {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolsReconciler) private readonly pools: PoolsReconciler,
    @Inject(NetworksReconciler) private readonly networks: NetworksReconciler,
    @Inject(NetworkAclsService) private readonly acls: NetworkAclsService,
    @Inject(ClusterCertificateReconciler) private readonly certificate: ClusterCertificateReconciler,
  ) {}

  @Serves('converge')
  async reconcile({ kind, id }: RequestOf<'converge'>): Promise<AnswerTo<'converge'>> {
    await this.store.caughtUp(CATCH_UP_MS);
    return sync(await this.converge(kind, id));
  }

  private async converge(kind: string, id: number): Promise<readonly ApplyFailure[]> {
    if (kind === 'network-acl') return this.acls.reconcile();
    if (kind === 'certificate') return this.certificate.reconcile().then(() => []);
    if (kind !== 'storage-pool' && kind !== 'network') throw invalid(`Unknown kind ${JSON.stringify(kind)}`);
    const reconciler = kind === 'network' ? this.networks : this.pools;
    return id === 0 ? reconciler.reconcile() : reconciler.make(id).then(() => []);
  }
}
