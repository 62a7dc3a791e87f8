import { Inject, Injectable } from '@nestjs/common';
import { atOnce } from '@incus/base/at-once.js';
import { messageOf } from '@incus/base/fault.js';
import { findLeaseMs, hasLeases } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import { addFinalMark, beginShutdown, endShutdown, nodesInShutdown } from '@incus/db/repositories/cluster/nodes-shutdowns.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { planReplication, replicatedInstances } from '@incus/db/repositories/replication/replication-plans.js';
import type { Store } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { until, within } from '../deadline.js';
import { patiently } from '../evacuation/patience.js';
import { InstanceRuntime } from '../instances/core/instance-runtime.js';
import { Log } from '../log.js';
import { type Peers, PeersOf } from '../member/peers.js';
import { type ThisMember, ThisMemberOf } from '../member/this-member.js';
import { CopyUpdates } from '../replication/sending/copy-updates.js';
import { StoreOf } from '../store.port.js';
import { holdersOf } from './copy-holders.js';
import { takingQuorumAlong } from './leaving-quorum.js';

const UPDATES_AT_ONCE = 4;
/** For each step that needs the other members, which may be shutting down as well. */
const CLUSTER_MS = 5_000;
const LOOK_MS = 50;

/** Keeps healing from taking the shutdown of this host for a crash. See docs/decisions/0061-orderly-shutdowns.md. */
@Injectable()
export class OrderlyShutdown {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(CopyUpdates) private readonly updates: CopyUpdates,
    @Log private readonly log: Log,
  ) {}

  /** Call before anything writes to a volume: its copies are no longer final. */
  async start(): Promise<void> {
    if (this.isRecorded) await patiently(() => this.store.transaction(async (tx) => endShutdown(tx, this.thisMember.id)));
  }

  /** Call first, while the cluster is most likely to have its quorum. It never rejects. */
  async announce(): Promise<void> {
    const { id, isClustered } = this.thisMember;
    if (!isClustered || !this.peers.gate.has('losslessFailover') || !this.store.readNow(hasLeases)) return;
    const recorded = patiently(() => this.store.transaction(async (tx) => beginShutdown(tx, id))).then(() => '', messageOf);
    const reason = (await within(CLUSTER_MS, recorded)) ?? 'it has no quorum';
    if (reason !== '') return this.log.warn({ reason }, 'could not tell the cluster that this shutdown is no failure');
    if (!(await until(() => !this.endsLeases, CLUSTER_MS, LOOK_MS)))
      this.log.warn('the quorum ends with this member, and others still have a lease: they will stop their instances');
  }

  /** Call when the instances have stopped and nothing writes to their volumes. It never rejects. */
  async sendLastUpdates(patienceMs: number): Promise<void> {
    if (!this.thisMember.isClustered) return;
    const signal = AbortSignal.timeout(patienceMs);
    const copies = this.store.readNow((view) =>
      replicatedInstances(view, this.thisMember.id).flatMap((instance) =>
        holdersOf(planReplication(view, instance, isSharedPool)).map((target) => ({ instance, target })),
      ),
    );
    await atOnce(copies, UPDATES_AT_ONCE, ({ instance, target }) =>
      this.sendLast(instance, target, signal).catch((error: unknown) =>
        this.log.warn(
          { instance: instance.name, project: instance.project, member: target.name, reason: messageOf(error) },
          'could not update a copy before the shutdown',
        ),
      ),
    );
  }

  private async sendLast({ id }: InstanceRecord, target: NodeRecord, signal: AbortSignal): Promise<void> {
    // No start begins any more, so an instance that is stopped and idle now stays so.
    const isIdle = await within(
      CLUSTER_MS,
      this.runtime.untilFree(id).then(() => true),
    );
    const wasStopped = isIdle === true && !this.runtime.isRunning(id);
    const mark = await this.updates.update(id, target, { signal });
    if (wasStopped && this.isRecorded) await this.store.transaction(async (tx) => addFinalMark(tx, this.thisMember.id, mark));
  }

  private get isRecorded(): boolean {
    return this.store.readNow(nodesInShutdown).includes(this.thisMember.id);
  }

  /** Whether the quorum is about to end while a member that stays depends on its lease. */
  private get endsLeases(): boolean {
    const leaving = takingQuorumAlong(this.store);
    const staying = this.peers.reachable().filter(({ id }) => !leaving.includes(id));
    return leaving.length > 0 && this.store.readNow((view) => staying.some(({ id }) => findLeaseMs(view, id) !== undefined));
  }
}
