import { Inject, Injectable } from '@nestjs/common';
import type { Undo } from '@incus/base/undo.js';
import type { EtcdAccess } from '@incus/cluster/etcd/etcd-folder.js';
import type { LocalStore, LogPlace } from '@incus/db/local/local-store.js';
import type { MemberContent } from '@incus/db/transfer/member-content.js';
import { Log } from '../../core/log.js';
import type { Admission, Application } from '../../core/member/joining-messages.js';
import { HttpsListener } from '../../server/https-listener.js';
import { LocalStoreOf } from '../../core/store.port.js';
import { LogSwitch } from '../log/log-switch.js';
import { CertificateInstaller } from './certificate-installer.js';

/** Switches this server's log, certificate and listener together, when it creates, joins or leaves a cluster. */
@Injectable()
export class MembershipSwitch {
  constructor(
    @LocalStoreOf private readonly local: LocalStore,
    @Inject(LogSwitch) private readonly logs: LogSwitch,
    @Inject(CertificateInstaller) private readonly certificates: CertificateInstaller,
    @Inject(HttpsListener) private readonly https: HttpsListener,
    @Log private readonly log: Log,
  ) {}

  /** @param commit Records this server as the first member. It gets the address of the log. */
  async found(undo: Undo, address: string, etcd: EtcdAccess | undefined, commit: (raftAddress: string) => Promise<void>): Promise<void> {
    const shared = this.certificates.create();
    this.certificates.save(shared);
    undo.add('delete the cluster certificate', () => this.certificates.delete());
    const listens = this.local.config()['cluster.https_address'] ?? '';
    await this.https.listenOn({ cluster: address });
    undo.add('restore the previous listener', () => this.https.listenOn({ cluster: listens }));
    const raftAddress = await (etcd === undefined ? this.logs.openToMembers(undo, address) : this.logs.moveToEtcd(undo, address, etcd));
    await commit(raftAddress);
    // Nothing can fail from here on.
    this.local.updateConfig({ 'cluster.https_address': address });
    this.certificates.show(shared);
  }

  /** @returns The objects of this server, from its former database. */
  async join(
    undo: Undo,
    place: LogPlace,
    { member, address, name }: Application,
    admission: Admission,
  ): Promise<Pick<MemberContent, 'own'>> {
    const config = this.local.config();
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
    this.log.info({ member: name }, 'received the cluster database');
    return content;
  }

  /** @returns The place of the cluster's log, for {@link removeLog}. */
  async leave(): Promise<LogPlace> {
    const before = await this.logs.toStandalone();
    await this.certificates.delete();
    this.certificates.showOwn();
    return before;
  }

  /** Deletes the log that a join or a leave has replaced. */
  removeLog(place: LogPlace): Promise<void> {
    return this.logs.remove(place);
  }

  /** Not at once: the reply to the current request may still be passing through the listener. */
  closeListenerSoon(): void {
    setImmediate(() => {
      this.https
        .listenOn({ cluster: '' })
        .catch((error: unknown) => this.log.error({ err: error }, 'could not close the cluster listener'));
    });
  }
}
