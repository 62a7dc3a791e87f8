import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import type { MemberShutdown } from '@incus/api/cluster/shutdown.js';
import { quote } from '@incus/api/values/go-text.js';
import {
  askForShutdown,
  listShutdownMembers,
  type ShutdownMember,
  updateShutdownMember,
} from '@incus/db/repositories/cluster/cluster-shutdown.repository.js';
import { cancelPendingReboots } from '@incus/db/repositories/cluster/nodes-reboots.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { MembersService } from '../members/members.service.js';
import { until } from '../../core/deadline.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { OwnShutdown } from './own-shutdown.js';

const CONFIRM_MS = 20_000;
const LOOK_MS = 50;

/** `incus cluster shutdown`. It only asks the members and gives the signal: `OwnShutdown` of each does the work. */
@Injectable()
export class ClusterShutdownService {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(MembersService) private readonly members: MembersService,
    @Inject(OwnShutdown) private readonly own: OwnShutdown,
  ) {}

  /** Requests that arrive together, as from the UPS client of each host, share one shutdown. @throws Fault before anything has stopped */
  async run(caller: Caller, powerOff: boolean): Promise<MemberShutdown[]> {
    this.members.requireClustered();
    const members = [this.thisMember, ...this.peers.others()];
    const asked = members.map(({ id }) => id).filter((id) => this.canTakePart(id));
    await this.store.transaction(async (tx) => {
      if (this.own.underway(tx) === undefined) askForShutdown(tx, asked, powerOff);
    });
    const deadlineMs = performance.now() + CONFIRM_MS;
    const isAwaited = ({ state, nodeId }: ShutdownMember): boolean => state === 'asked' && this.canTakePart(nodeId);
    for (let hasBegun = false; !hasBegun;) {
      await until(() => !this.store.readNow(listShutdownMembers).some(isAwaited), deadlineMs - performance.now(), LOOK_MS);
      const isLate = performance.now() >= deadlineMs;
      hasBegun = await this.store.transaction(async (tx) => {
        if (this.own.underway(tx) !== undefined) return true;
        // A second request may have asked the members again.
        if (!isLate && listShutdownMembers(tx).some(isAwaited)) return false;
        this.begin(tx, caller);
        return true;
      });
    }
    const rows = new Map((await this.own.finished).map((row) => [row.nodeId, row]));
    return members.map(({ id, name }) => resultOf(name, rows.get(id)));
  }

  /** A member that has not confirmed is left out: the battery does not wait for it. */
  private begin(tx: Tx, caller: Caller): void {
    const rows = listShutdownMembers(tx);
    const refused = rows.find(({ state }) => state === 'refused');
    if (refused !== undefined) throw conflict(`Nothing was shut down, because of member ${quote(refused.name)}: ${refused.message}`);
    const confirmed = rows.filter(({ state }) => state === 'confirmed');
    if (!confirmed.some(({ nodeId }) => nodeId === this.thisMember.id))
      throw conflict(`Nothing was shut down, because member ${quote(this.thisMember.name)} is not ready. Ask a different member`);
    for (const row of confirmed) updateShutdownMember(tx, { ...row, state: 'stopping' });
    cancelPendingReboots(tx);
    tx.emit(lifecycleEvent(caller, { action: 'cluster-shutdown', path: ['cluster'] }));
  }

  private canTakePart(nodeId: number): boolean {
    const node = this.peers.find(nodeId);
    return node !== undefined && this.peers.isReachable(node) && this.peers.presenceOf(node)?.phase !== 'stopping';
  }
}

function resultOf(member: string, row: ShutdownMember | undefined): MemberShutdown {
  if (row === undefined) return { member, status: 'skipped', message: 'It does not answer, or is shutting down already' };
  if (row.state === 'stopped') return { member, status: 'stopped', message: row.message };
  const step = row.state === 'stopping' ? 'reported that its instances have stopped' : 'confirmed the request';
  return { member, status: 'unknown', message: `It has not ${step}. If it still runs, run "incus admin shutdown" there` };
}
