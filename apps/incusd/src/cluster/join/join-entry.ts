import { Inject, Injectable } from '@nestjs/common';
import { Undo } from '@incus/base/undo.js';
import type { ClusterNotices } from '@incus/api/cluster/cluster.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import { deleteJoinTokensOf } from '@incus/db/repositories/cluster/join-tokens.repository.js';
import { completeJoin } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { MemberContent } from '@incus/db/transfer/member-content.js';
import { Settings } from '../../core/config/settings.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import { Log } from '../../core/log.js';
import { LocalStoreOf, StoreOf } from '../../core/store.port.js';
import type { Admission, Application } from '../../core/member/joining-messages.js';
import { applyFormerSettings, dropFormerSettings } from '../members/former-settings.js';
import { MembershipSwitch } from '../members/membership-switch.js';
import { Introducers } from './introducers.js';
import type { Admitted } from './join-examination.js';
import { OwnContent } from './own-content.service.js';
import { newEtcdFolder } from '../log/etcd-engine.js';
import type { JoinAttempt } from './join-attempt.js';

/** The second step of a join: moves this server's content into the cluster's database. */
@Injectable()
export class JoinEntry {
  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
    @Settings private readonly settings: Settings,
    @Inject(OwnContent) private readonly content: OwnContent,
    @Inject(MembershipSwitch) private readonly membership: MembershipSwitch,
    @Log private readonly log: Log,
  ) {}

  async enter(
    undo: Undo,
    { caller, introducers, application, own, put, operation }: JoinAttempt,
    { member, admission, formerSettings }: Admitted,
  ): Promise<void> {
    const former = this.local.logPlace();
    const content = await this.follow(undo, introducers, admission, { ...application, member });
    if (!application.isWitness) await this.content.enter(admission.nodeId, content, own, put.member_config ?? []);
    this.local.recordJoinCompletes();
    let notices: string[] = [];
    try {
      await this.store.transaction(async (tx) => {
        completeJoin(tx, admission.nodeId);
        notices = formerSettings === undefined ? [] : applyFormerSettings(tx, admission.nodeId, formerSettings);
        deleteJoinTokensOf(tx, application.name);
        tx.emit(lifecycleEvent(caller, { action: 'cluster-member-added', path: ['cluster', 'members', application.name] }));
      });
    } catch (error) {
      if (!(await introducers.hasJoinedAfterAll(member, this.log))) throw error;
    }
    undo.commit();
    this.local.clearJoinRecord();
    if (notices.length > 0) {
      operation.updateMetadata({ x_notices: notices } satisfies ClusterNotices);
      this.log.warn({ notices }, 'some former settings of this member were not restored');
    }
    await dropFormerSettings(this.settings.paths);
    await this.membership.removeLog(former);
    await this.content.release(true);
  }

  /** Switches to the cluster's log and certificate. @returns The objects of this server. */
  private async follow(
    undo: Undo,
    { addresses }: Introducers,
    admission: Admission,
    application: Application,
  ): Promise<Pick<MemberContent, 'own'>> {
    const { member, raftAddress } = application;
    const place = { folder: admission.etcd === undefined ? `raft-${member.slice(0, 8)}` : newEtcdFolder(), listen: raftAddress };
    this.local.recordJoin({ member, folder: place.folder, addresses, certificate: admission.certificate });
    undo.add('delete the record of the join', () => this.local.takeBackJoin());
    undo.add('remove the pools of the cluster', () => this.content.release(false));
    await this.content.hold();
    return this.membership.join(undo, place, application, admission);
  }
}
