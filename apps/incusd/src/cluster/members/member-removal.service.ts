import { randomBytes } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid, messageOf } from '@incus/base/fault.js';
import type { ClusterNotices } from '@incus/api/cluster/cluster.js';
import { quote } from '@incus/api/values/go-text.js';
import { rememberFormerNode } from '@incus/db/repositories/cluster/former-nodes.repository.js';
import {
  deleteNode,
  getNode,
  isNodeInUse,
  listNodes,
  listServers,
  type NodeRecord,
  UNSAVED_DATA,
} from '@incus/db/repositories/cluster/nodes.repository.js';
import { bequeathRemoteVolumes } from '@incus/db/repositories/storage/remote-volumes.js';
import type { Store } from '@incus/db/store/store.js';
import { lostGrants, settingsOfMember } from '@incus/db/transfer/member-settings.js';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';
import { countInstancesByMember } from '@incus/db/repositories/cluster/cluster-groups.repository.js';
import { because } from '@incus/base/refusal.js';
import { shellCommand } from '@incus/base/shell-command.js';
import type { Caller } from '../../core/access/caller.js';
import { clock } from '../../core/clock.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import { Log } from '../../core/log.js';
import { StoreOf } from '../../core/store.port.js';
import { removeFromLog } from '../log/log-changes.js';
import { MembersService } from './members.service.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { removalNotices } from './settings-notices.js';
import { voterDomainOf } from '../log/witness-roles.js';
import { inheritCopies } from './inherited-copies.js';
import { handGroupsToSuccessor, handReplicasToSuccessor, requireSuccessor, vacancyNotices } from './succession.js';
import { removeInstances, requireAllInheritable, requireSharedHeirs } from './removed-instances.js';
import { READY_GONE_MS } from '../../instances/runs/run-drain.js';

/** Deadline for all membership changes of one removal. */
const MEMBERSHIP_MS = 15_000;
const ANSWER_MS = 5_000;
/** Includes the time that the member needs to remove its networks and pools. */
const LEAVE_MS = 60_000;

/** Removes members from the cluster, online or not. */
@Injectable()
export class MemberRemoval {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(MembersService) private readonly members: MembersService,
    @PeersOf private readonly peers: Peers,
    @Log private readonly log: Log,
  ) {}

  /**
   * Removes the member from the log first, which cuts it off. Its instances go in small transactions. The last one deletes its other rows
   * and announces the removal; if one fails, repeating the removal completes it. Last, the member resets itself to an empty standalone
   * server. With `force` it is not contacted, and the operator has to reset it.
   * @param successor The name of a member that takes over its replicas. Empty: none.
   * @returns Notices about its instances and replicas, and about the settings that a forced removal deleted.
   */
  async remove(caller: Caller, name: string, force: boolean, successor = ''): Promise<string[]> {
    this.members.requireClustered();
    const node = await this.store.read((view) => {
      const found = getNode(view, name);
      const uses = isNodeInUse(view, found.id);
      const advice = uses === UNSAVED_DATA ? 'Wait until "incus replication list" no longer shows it as DIVERGED' : 'Move or delete them';
      if (uses !== undefined && !force)
        throw invalid(
          `Cluster member "${name}" cannot be removed: it still has ${uses}. ${advice}, or use --force`,
          because('in-use', '', {
            label: 'Move everything to other servers, and remove it',
            command: shellCommand('incus', 'cluster', 'retire', name),
          }),
        );
      if (listNodes(view).length === 1) throw invalid('Cannot remove the last member of the cluster');
      if (listServers(view).every(({ id }) => id === found.id) && listNodes(view).some(isWitness))
        throw invalid(`Cannot remove ${quote(name)}: only witnesses would remain. Add another server, or remove the witnesses first`);
      if (successor !== '') requireSuccessor(view, found, successor);
      return found;
    });
    await requireAllInheritable(this.store, node);
    // A successor gets the member's groups, so the same projects may use it.
    if (successor === '') await requireSharedHeirs(this.store, node);
    if (node.id === this.thisMember.id) return this.askAnother(caller, node, force, successor);
    if (!force) await this.requireThere(node);
    if (!force) await this.dropReady(node);
    if (node.identity !== undefined) await this.takeOutOfLog(node.identity.member);
    const leftAt = clock.timestamp();
    const key = randomBytes(8).toString('hex');
    const change = { at: leftAt, key, preferred: this.thisMember.id };
    const report = (notices: readonly string[]): void =>
      this.log.warn({ member: name, notices }, 'instances of a removed member were taken over or deleted');
    const before = this.store.readNow((view) => settingsOfMember(view, node));
    const groups = successor === '' ? [] : await handGroupsToSuccessor(this.store, node, successor);
    const earlier = force ? await removeInstances(this.store, node, change, report) : [];
    const succession =
      successor === ''
        ? this.store.readNow((view) => vacancyNotices(view, node))
        : await handReplicasToSuccessor(this.store, node, successor);
    const { settings, inherited } = await this.store.transaction(async (tx) => {
      const inherited = await inheritCopies(tx, node, change);
      bequeathRemoteVolumes(tx, node.id, this.thisMember.id);
      if (node.identity !== undefined) rememberFormerNode(tx, { ...node.identity, name, reason: 'removed', leftAt });
      deleteNode(tx, node.id);
      tx.emit(lifecycleEvent(caller, { action: 'cluster-member-removed', path: ['cluster', 'members', name] }));
      return { settings: { ...before, grants: lostGrants(tx, before.grants) }, inherited };
    });
    if (!force) await this.dismiss(caller, node);
    const notices = force ? [...inherited, ...removalNotices(settings)] : [];
    if (notices.length > 0) this.log.warn({ member: name, notices }, 'settings were removed together with a member');
    return [...earlier, ...groups, ...succession, ...notices];
  }

  /** Refuses to begin if the member could not do its part. */
  private async requireThere(node: NodeRecord): Promise<void> {
    try {
      await this.peers.call(node, 'position', undefined, { timeoutMs: ANSWER_MS });
    } catch (error) {
      throw new Fault(
        'unavailable',
        `Cluster member ${quote(node.name)} cannot be reached (${messageOf(error)}). If it will not return, use --force`,
        {},
        { cause: error },
      );
    }
  }

  private async dropReady(node: NodeRecord): Promise<void> {
    await this.peers.call(node, 'dropReady', undefined, { timeoutMs: 2 * READY_GONE_MS });
    if ((await this.store.read(countInstancesByMember)).get(node.id))
      throw invalid(`Cluster member ${quote(node.name)} cannot be removed: it still has instances. Evacuate it first`);
  }

  /** A member cannot remove itself, so it passes the request to a different one. */
  private async askAnother(caller: Caller, node: NodeRecord, force: boolean, successor: string): Promise<string[]> {
    const [other] = this.peers.reachable();
    if (other === undefined) throw new Fault('unavailable', 'No other cluster member can be reached');
    const query = new URLSearchParams({ ...(force ? { force: '1' } : {}), ...(successor === '' ? {} : { 'x-successor': successor }) });
    const path = `/1.0/cluster/members/${encodeURIComponent(node.name)}?${query.toString()}`;
    const answer = await this.peers.ask<ClusterNotices | null>(
      other,
      { method: 'DELETE', path, timeoutMs: MEMBERSHIP_MS + LEAVE_MS },
      caller,
    );
    return answer?.x_notices ?? [];
  }

  /** @param id Its log id, which may be removed already. */
  async takeOutOfLog(id: string): Promise<void> {
    const domains = new Map(this.store.readNow(listNodes).map((other) => [other.identity?.member, voterDomainOf(other)]));
    const facts = {
      isGone: () => false,
      isLeaving: (other: string) => this.peers.isLeaving(other),
      domainOf: (other: string) => domains.get(other) ?? other,
    };
    await removeFromLog(this.store.log, id, facts, AbortSignal.timeout(MEMBERSHIP_MS));
  }

  private async dismiss(caller: Caller, node: NodeRecord): Promise<void> {
    try {
      await this.peers.call(node, 'leave', undefined, { timeoutMs: LEAVE_MS, caller });
    } catch (error) {
      this.log.warn({ err: error, member: node.name }, 'could not reset a removed member to a standalone server');
      throw new Fault(
        'internal',
        `Cluster member ${quote(node.name)} was removed, but could not be reset to a standalone server: ${messageOf(error)}`,
        {},
        { cause: error },
      );
    }
  }
}
