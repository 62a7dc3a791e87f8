import { Injectable } from '@nestjs/common';
import { findLeaseMs, hasLeases } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import { beginRestart, endRestart, nodesInRestart } from '@incus/db/repositories/cluster/nodes-restarts.repository.js';
import { listHolders, UNLIMITED } from '@incus/db/repositories/networks/floating-holders.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { nsOf, readLease } from '@incus/drivers/instance/lease/lease-file.js';
import { Settings } from '../../core/config/settings.js';
import { until } from '../../core/deadline.js';
import { patiently } from '../../cluster/evacuation/patience.js';
import { Log } from '../../core/log.js';
import { faultTolerance } from '../../core/member/fault-tolerance.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { takingQuorumAlong } from './leaving-quorum.js';
import { ABSENCE_MS } from './terms.js';
import { CLUSTER_MS, LOOK_MS, recordAnnouncement } from './announcement.js';

export const needsQuorum = (view: View): boolean => hasLeases(view) || listHolders(view).length > 0;

/** Lets guests and floating addresses outlast a stop of this daemon that ends the quorum. */
@Injectable()
export class AnnouncedRestart {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Settings private readonly settings: Settings,
    @Log private readonly log: Log,
  ) {}

  async start(): Promise<void> {
    const { id } = this.thisMember;
    if (this.store.readNow(nodesInRestart).includes(id)) await patiently(() => this.store.transaction(async (tx) => endRestart(tx, id)));
  }

  /** Call first when only the daemon stops. It never rejects. */
  async announce(): Promise<void> {
    const { id, isClustered } = this.thisMember;
    if (!isClustered || !this.store.readNow(needsQuorum)) return;
    if (faultTolerance(this.store.log.status()) < 0) return;
    const reason = await recordAnnouncement(this.store, (tx) => beginRestart(tx, id));
    if (reason !== undefined) return this.log.warn({ reason }, 'could not tell the cluster that this daemon stops');
    await this.untilPrepared();
  }

  /** Call after an announcement, also that of a host. If the quorum ends with this member, the others need a moment for their promises. */
  async untilPrepared(): Promise<void> {
    if (!(await until(() => this.isPrepared, CLUSTER_MS, LOOK_MS)))
      this.log.warn('the quorum ends with this daemon, and instances or floating addresses still depend on it');
  }

  private get isPrepared(): boolean {
    const leaving = takingQuorumAlong(this.store);
    if (leaving.length === 0) return true;
    const own = readLease(this.settings.paths.run);
    if (own !== undefined && own.untilNs < process.hrtime.bigint() + nsOf(ABSENCE_MS / 2)) return false;
    // A member that has said goodbye may still have slow guests to stop.
    const running = this.peers.others().filter((node) => this.peers.isReachable(node) || this.peers.hasLeft(node.identity?.member ?? ''));
    return running.every(({ id }) => this.store.readNow((view) => outlastsQuorum(view, id, leaving.includes(id))));
  }
}

function outlastsQuorum(view: View, id: number, isLeaving: boolean): boolean {
  if ((findLeaseMs(view, id) ?? Infinity) < ABSENCE_MS) return false;
  return isLeaving || listHolders(view).every(({ nodeId, promisedMs }) => nodeId !== id || promisedMs === UNLIMITED);
}
