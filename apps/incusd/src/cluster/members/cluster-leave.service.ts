import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../access/caller.js';
import { Settings } from '../../config/settings.js';
import { lifecycleEvent } from '../../events/event-hub.js';
import { Log } from '../../log.js';
import { NetworksReconciler } from '../../networks/reconcile/networks.reconciler.js';
import { HttpsListener } from '../../server/https-listener.js';
import { PoolsReconciler } from '../../storage/pools/pools.reconciler.js';
import { StoreOf } from '../../store.port.js';
import { dropFormerSettings } from './former-settings.js';
import { CertificateInstaller } from './certificate-installer.js';
import { LogSwitch } from '../log/log-switch.js';

/** Makes a removed member standalone again, with an empty database. */
@Injectable()
export class ClusterLeave {
  constructor(
    @StoreOf private readonly store: Store,
    @Settings private readonly settings: Settings,
    @Inject(LogSwitch) private readonly logs: LogSwitch,
    @Inject(CertificateInstaller) private readonly certificates: CertificateInstaller,
    @Inject(HttpsListener) private readonly https: HttpsListener,
    @Inject(PoolsReconciler) private readonly pools: PoolsReconciler,
    @Inject(NetworksReconciler) private readonly networks: NetworksReconciler,
    @Log private readonly log: Log,
  ) {}

  /**
   * The reconcilers remove the networks and pools, which the new database does not have.
   * @param caller The member that runs the removal.
   */
  async run(caller: Caller): Promise<void> {
    if (caller.identity.kind !== 'member') throw new Fault('forbidden', 'not authorized');
    const before = await this.logs.toStandalone();
    await this.certificates.delete();
    await dropFormerSettings(this.settings.paths);
    this.certificates.showOwn();
    await this.networks.reconcile();
    await this.pools.reconcile();
    await this.logs.remove(before);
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
