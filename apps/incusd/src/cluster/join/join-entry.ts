import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import type { ClusterNotices } from '@incus/api/cluster/cluster.js';
import { freshId } from '@incus/cluster/runtime/raft-log.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import { deleteJoinTokensOf } from '@incus/db/repositories/cluster/join-tokens.repository.js';
import { completeJoin } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { MemberContent } from '@incus/db/transfer/member-content.js';
import { Settings } from '../../config/settings.js';
import { lifecycleEvent } from '../../events/event-hub.js';
import { Log } from '../../log.js';
import { OperationsService } from '../../operations/operations.service.js';
import { LocalStoreOf, StoreOf } from '../../store.port.js';
import type { Admission, Application } from '../../member/joining-messages.js';
import { applyFormerSettings, dropFormerSettings, readFormerSettings } from '../members/former-settings.js';
import { Introducers } from './introducers.js';
import { OwnContent } from './own-content.service.js';
import { CertificateInstaller } from '../members/certificate-installer.js';
import { newEtcdFolder } from '../log/etcd-engine.js';
import { LogSwitch } from '../log/log-switch.js';
import { type JoinAttempt, busyProblems } from './join-attempt.js';

const ADMIT_MS = 60_000;

/** The second step of a join: gets admitted, and moves this server's content into the cluster's database. */
@Injectable()
export class JoinEntry {
  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
    @Settings private readonly settings: Settings,
    @Inject(LogSwitch) private readonly logs: LogSwitch,
    @Inject(CertificateInstaller) private readonly certificates: CertificateInstaller,
    @Inject(OwnContent) private readonly content: OwnContent,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Log private readonly log: Log,
  ) {}

  async enter(undo: Undo, { caller, introducers, application, own, put, operation }: JoinAttempt): Promise<void> {
    this.operations.refuseBeside(operation);
    const formerSettings = await readFormerSettings(this.settings.paths);
    // A member that answered late may have admitted the previous id, and log ids are never reused.
    let member = '';
    undo.add('cancel the join request', () => introducers.hasJoined(member).then(() => undefined));
    const request = () => ({ ...application, member: (member = freshId()) });
    const admission = await introducers.ask({ name: 'admit', request, timeoutMs: ADMIT_MS });
    const [busy] = busyProblems(this.operations, operation);
    if (busy !== undefined) throw new Fault('conflict', `This server cannot join: ${busy}`);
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
    await this.logs.remove(former);
    await this.content.release(true);
  }

  /** Switches to the cluster's log and certificate. @returns The objects of this server. */
  private async follow(
    undo: Undo,
    { addresses }: Introducers,
    admission: Admission,
    application: Application,
  ): Promise<Pick<MemberContent, 'own'>> {
    const { member, raftAddress, address } = application;
    const config = this.local.config();
    const place = { folder: admission.etcd === undefined ? `raft-${member.slice(0, 8)}` : newEtcdFolder(), listen: raftAddress };
    this.local.recordJoin({ member, folder: place.folder, addresses, certificate: admission.certificate });
    undo.add('delete the record of the join', () => this.local.takeBackJoin());
    undo.add('remove the pools of the cluster', () => this.content.release(false));
    await this.content.hold();
    const content = await this.logs.toCluster(undo, place, member, admission);
    undo.add('delete the cluster certificate', async () => {
      await this.certificates.delete();
      this.certificates.showOwn();
    });
    this.certificates.save(admission);
    this.local.enterCluster(place, {
      'cluster.https_address': address,
      'core.https_address': config['core.https_address'] ?? address,
    });
    this.certificates.show(admission);
    this.log.info({ member: application.name }, 'received the cluster database');
    return content;
  }
}
