import { Controller, Inject } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import { findNodeOfMember } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type AnswerTo, Serves } from '../http/internal-route.js';
import { sync } from '../http/reply.js';
import type { ApplyFailure } from '../member/apply-failures.js';
import type { RequestOf } from '../member/internal-calls.js';
import { NetworkAclsService } from '../networks/acls/network-acls.service.js';
import { NetworksReconciler } from '../networks/reconcile/networks.reconciler.js';
import { PoolsReconciler } from '../storage/pools/pools.reconciler.js';
import { changeLog } from './log/log-changes.js';
import { type Peers, PeersOf } from '../member/peers.js';
import { LocalStoreOf, StoreOf } from '../store.port.js';
import { ClusterCertificateReconciler } from './members/cluster-certificate.reconciler.js';

/** The member that sends the request has committed the change, so this replica receives it soon. */
const CATCH_UP_MS = 10_000;

/** Requests of other members to apply committed changes on this host. */
@Controller()
export class ReconcileController {
  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
    @Inject(PoolsReconciler) private readonly pools: PoolsReconciler,
    @Inject(NetworksReconciler) private readonly networks: NetworksReconciler,
    @Inject(NetworkAclsService) private readonly acls: NetworkAclsService,
    @Inject(ClusterCertificateReconciler) private readonly certificate: ClusterCertificateReconciler,
    @PeersOf private readonly peers: Peers,
  ) {}

  @Serves('departed')
  async departed({ member, restart = false }: RequestOf<'departed'>): Promise<AnswerTo<'departed'>> {
    await this.peers.noteDeparture(member, restart);
    return sync();
  }

  /** `incusd cluster` reads it before it makes a member continue alone. */
  @Serves('position')
  position(): AnswerTo<'position'> {
    const { term, last, leader } = this.store.log.status();
    return sync({ term, last, hasLeader: leader !== undefined });
  }

  /** Removes a member that only the log still lists, after an interrupted removal. */
  @Serves('removeRaftNode')
  async removeRaftNode({ address }: RequestOf<'removeRaftNode'>): Promise<AnswerTo<'removeRaftNode'>> {
    const found = this.local.raftNodes().find((node) => node.address === address);
    if (found === undefined) throw invalid(`No raft node with address "${address}"`);
    const listed = this.store.readNow((view) => findNodeOfMember(view, found.member));
    if (listed !== undefined)
      throw invalid(`"${listed.name}" is still a cluster member. Remove it with "incus cluster remove ${listed.name}"`);
    await changeLog(this.store.log, { kind: 'remove', member: found.member }, AbortSignal.timeout(CATCH_UP_MS));
    return sync();
  }

  @Serves('converge')
  async reconcile({ kind, id }: RequestOf<'converge'>): Promise<AnswerTo<'converge'>> {
    await this.store.caughtUp(CATCH_UP_MS);
    return sync<readonly ApplyFailure[] | undefined>(await this.converge(kind, id));
  }

  private async converge(kind: string, id: number): Promise<readonly ApplyFailure[]> {
    if (kind === 'network-acl') return this.acls.reconcile();
    if (kind === 'certificate') return this.certificate.reconcile().then(() => []);
    if (kind !== 'storage-pool' && kind !== 'network') throw invalid(`Unknown kind ${JSON.stringify(kind)}`);
    const reconciler = kind === 'network' ? this.networks : this.pools;
    return id === 0 ? reconciler.reconcile() : reconciler.make(id).then(() => []);
  }
}
