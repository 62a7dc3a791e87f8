import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import type { EtcdAccess } from '@incus/cluster/etcd/etcd-folder.js';
import { becomeFirstNode } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { Settings } from '../../core/config/settings.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import { MemberIdentity, ServerCertificate } from '../../core/member/certificate.js';
import { encryptionProblems, ownLack } from '../../networks/mesh/mesh-keys.js';
import { MembershipSwitch } from '../members/membership-switch.js';
import { ownVersion } from '../members/own-version.js';
import { StoreOf } from '../../core/store.port.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';

/** Makes a standalone server the first member of a cluster. The database stays as it is. */
@Injectable()
export class ClusterBootstrap {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @MemberIdentity private readonly identity: ServerCertificate,
    @Inject(MembershipSwitch) private readonly membership: MembershipSwitch,
    @Settings private readonly settings: Settings,
  ) {}

  /** @param address Where the other members will reach this one. @param etcd Undefined: the members keep the log. */
  async run(undo: Undo, caller: Caller, name: string, address: string, etcd: EtcdAccess | undefined): Promise<void> {
    const lack = await ownLack(this.settings);
    const [problem] = this.store.readNow((view) => encryptionProblems(view, lack));
    if (problem !== undefined) throw invalid(`${problem}. Then run "incus cluster enable ${name}"`);
    await this.membership.found(undo, address, etcd, async (raftAddress) => {
      await this.store.caughtUp(10_000);
      const identity = {
        member: this.thisMember.logId,
        raftAddress,
        fingerprint: this.identity.fingerprint,
        certificate: this.identity.certificate,
      };
      await this.store.transaction(async (tx) => {
        becomeFirstNode(tx, this.thisMember.id, { name, address, ...ownVersion() }, identity);
        tx.emit(lifecycleEvent(caller, { action: 'cluster-enabled', path: ['cluster', name] }));
      });
    });
  }
}
