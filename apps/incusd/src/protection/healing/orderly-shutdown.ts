import { Inject, Injectable } from '@nestjs/common';
import { atOnce } from '@incus/base/at-once.js';
import { messageOf } from '@incus/base/fault.js';
import { within } from '@incus/base/within.js';
import { addFinalMark, beginShutdown, endShutdown, nodesInShutdown } from '@incus/db/repositories/cluster/nodes-shutdowns.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { planReplication, replicatedInstances, writersOf } from '@incus/db/repositories/replication/replication-plans.js';
import type { Store } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { quote } from '@incus/api/values/go-text.js';
import { until } from '../../core/deadline.js';
import { patiently } from '../../cluster/evacuation/patience.js';
import { InstanceRuntime } from '../../instances/core/instance-runtime.js';
import { Log } from '../../core/log.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { CopyUpdates } from '../replication/sending/copy-updates.js';
import { StoreOf } from '../../core/store.port.js';
import { whileQuorumLasts } from '../../core/stop-steps.js';
import { planOn } from '../replication/core/own-plan.js';
import { holdersOf } from './copy-holders.js';
import { needsQuorum } from './announced-restart.js';
import { CLUSTER_MS, LOOK_MS, recordAnnouncement } from './announcement.js';

const UPDATES_AT_ONCE = 4;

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

  /** Call first, while the cluster is most likely to have its quorum. It never rejects. @returns Whether it was recorded. */
  async announce(): Promise<boolean> {
    const { id, isClustered } = this.thisMember;
    if (!isClustered) return false;
    if (!this.store.readNow((view) => needsQuorum(view) || replicatedInstances(view, id).length > 0)) return false;
    const reason = await recordAnnouncement(this.store, (tx) => beginShutdown(tx, id));
    if (reason !== undefined) this.log.warn({ reason }, 'could not tell the cluster that this shutdown is no failure');
    return reason === undefined;
  }

  /** Call when the instances have stopped and nothing writes to their volumes. It never rejects. @returns What has failed. */
  async sendLastUpdates(patienceMs: number): Promise<string[]> {
    if (!this.thisMember.isClustered) return [];
    const ended = new AbortController();
    const copies = this.store.readNow((view) =>
      replicatedInstances(view, this.thisMember.id).flatMap((instance) =>
        holdersOf(planReplication(view, instance, isSharedPool)).map((target) => ({ instance, target })),
      ),
    );
    const failures = new Map(copies.map((copy) => [copy, 'the quorum or core.shutdown_timeout has ended']));
    const sent = atOnce(copies, UPDATES_AT_ONCE, (copy) =>
      this.sendLast(copy.instance, copy.target, ended.signal).then(
        () => void failures.delete(copy),
        (error: unknown) => void failures.set(copy, messageOf(error)),
      ),
    );
    await whileQuorumLasts(this.store, within(patienceMs, sent));
    ended.abort();
    return [...failures].map(([{ instance, target }, reason]) => {
      this.log.warn(
        { instance: instance.name, project: instance.project, member: target.name, reason },
        'could not update a replica before the shutdown',
      );
      return `Could not update the replica of ${quote(instance.name)} on ${quote(target.name)}: ${reason}`;
    });
  }

  private async sendLast({ id }: InstanceRecord, target: NodeRecord, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    // A member that shuts down too counts as unreachable just after its goodbye, but takes copies until its daemon ends.
    await until(() => !this.peers.hasLeft(target.identity?.member ?? ''), CLUSTER_MS, LOOK_MS, signal);
    // No start begins any more, so an instance that is stopped and idle now stays so.
    const writers = writersOf(this.store.readNow((view) => planOn(view, id, this.thisMember.id)));
    const isIdle = await within(
      CLUSTER_MS,
      Promise.all(writers.map((one) => this.runtime.untilFree(one))).then(() => true),
    );
    const wasStopped = isIdle === true && !writers.some((one) => this.runtime.isRunning(one));
    const mark = await this.updates.update(id, target, { signal });
    if (wasStopped && this.isRecorded) await this.store.transaction(async (tx) => addFinalMark(tx, this.thisMember.id, mark));
  }

  private get isRecorded(): boolean {
    return this.store.readNow(nodesInShutdown).includes(this.thisMember.id);
  }
}
