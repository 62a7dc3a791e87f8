import { Inject, Injectable } from '@nestjs/common';
import { rm } from 'node:fs/promises';
import { Fault } from '@incus/base/fault.js';
import { freshId } from '@incus/cluster/runtime/raft-log.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../access/caller.js';
import { Settings } from '../../config/settings.js';
import { lifecycleEvent } from '../../events/event-hub.js';
import { Log } from '../../log.js';
import { NetworksReconciler } from '../../networks/reconcile/networks.reconciler.js';
import { MemberIdentity, ServerCertificate, type ShownCertificate } from '../../member/certificate.js';
import { HttpsListener } from '../../server/https-listener.js';
import { PoolsReconciler } from '../../storage/pools.reconciler.js';
import { LocalStoreOf, StoreOf } from '../../store.port.js';
import { dropFormerSettings } from './former-settings.js';
import { beginLog, type MemberLogs, MemberLogsOf } from '../log/member-log.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';

/** Makes a removed member standalone again, with an empty database. */
@Injectable()
export class ClusterLeave {
  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
    @Settings private readonly settings: Settings,
    @MemberLogsOf private readonly logs: MemberLogs,
    @MemberIdentity private readonly identity: ServerCertificate,
    @ServerCertificate private readonly shown: ShownCertificate,
    @Inject(HttpsListener) private readonly https: HttpsListener,
    @Inject(PoolsReconciler) private readonly pools: PoolsReconciler,
    @Inject(NetworksReconciler) private readonly networks: NetworksReconciler,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {}

  /**
   * Starts a new log in a new directory. Once that directory is recorded, every later start uses it. The reconcilers remove the networks
   * and pools, which the new database does not have.
   * @param caller The member that runs the removal.
   */
  async run(caller: Caller): Promise<void> {
    if (caller.identity.kind !== 'member') throw new Fault('forbidden', 'not authorized');
    const { paths } = this.settings;
    const before = this.local.logPlace();
    const place = { folder: `raft-${freshId().slice(0, 8)}`, listen: '' };
    await beginLog(this.logs.folderOf(place));
    this.local.leaveCluster(place);
    const opened = await this.logs.open(place, []);
    this.thisMember.leave();
    await this.store.exchangeLog(opened.identity.cluster, async () => opened.log, true);
    for (const path of [paths.clusterCertificate, paths.clusterKey]) await rm(path, { force: true });
    await dropFormerSettings(paths);
    this.shown.replace(this.identity);
    this.https.renew();
    await this.networks.reconcile();
    await this.pools.reconcile();
    await rm(this.logs.folderOf(before), { recursive: true, force: true });
    const requestor = { ...caller, project: '' };
    await this.store.transaction(async (tx) => tx.emit(lifecycleEvent(requestor, { action: 'cluster-disabled', path: ['cluster'] })));
    // The reply to this request may still be passing through the listener that closes.
    setImmediate(() => {
      this.https
        .listenOn({ cluster: '' })
        .catch((error: unknown) => this.log.error({ err: error }, 'could not close the cluster listener'));
    });
    this.log.info('this server has left its cluster');
  }
}
