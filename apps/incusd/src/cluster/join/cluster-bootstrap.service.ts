import { Inject, Injectable } from '@nestjs/common';
import { Undo } from '@incus/base/undo.js';
import type { EtcdAccess } from '@incus/cluster/etcd/etcd-folder.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import { becomeFirstNode } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../access/caller.js';
import { lifecycleEvent } from '../../events/event-hub.js';
import { MemberIdentity, ServerCertificate } from '../../member/certificate.js';
import { HttpsListener } from '../../server/https-listener.js';
import { ownVersion } from '../members/own-version.js';
import { LocalStoreOf, StoreOf } from '../../store.port.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import { CertificateInstaller } from '../members/certificate-installer.js';
import { LogSwitch } from '../log/log-switch.js';

/** Makes a standalone server the first member of a cluster. The database stays as it is. */
@Injectable()
export class ClusterBootstrap {
  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(LogSwitch) private readonly logs: LogSwitch,
    @MemberIdentity private readonly identity: ServerCertificate,
    @Inject(CertificateInstaller) private readonly certificates: CertificateInstaller,
    @Inject(HttpsListener) private readonly https: HttpsListener,
  ) {}

  /** @param address Where the other members will reach this one. @param etcd Undefined: the members keep the log. */
  async run(undo: Undo, caller: Caller, name: string, address: string, etcd: EtcdAccess | undefined): Promise<void> {
    const shared = this.certificates.create();
    this.certificates.save(shared);
    undo.add('delete the cluster certificate', () => this.certificates.delete());
    const listens = this.local.config()['cluster.https_address'] ?? '';
    await this.https.listenOn({ cluster: address });
    undo.add('restore the previous listener', () => this.https.listenOn({ cluster: listens }));
    const raftAddress = await (etcd === undefined ? this.logs.openToMembers(undo, address) : this.logs.moveToEtcd(undo, address, etcd));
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
    // Nothing can fail from here on.
    this.local.updateConfig({ 'cluster.https_address': address });
    this.certificates.show(shared);
  }
}
