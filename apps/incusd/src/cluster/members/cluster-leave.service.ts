import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { Settings } from '../../core/config/settings.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import { Log } from '../../core/log.js';
import { NetworksReconciler } from '../../networks/reconcile/networks.reconciler.js';
import { PoolsReconciler } from '../../storage/pools/pools.reconciler.js';
import { StoreOf } from '../../core/store.port.js';
import { dropFormerSettings } from './former-settings.js';
import { MembershipSwitch } from './membership-switch.js';

/** Makes a removed member standalone again, with an empty database. */
@Injectable()
export class ClusterLeave {
  constructor(
    @StoreOf private readonly store: Store,
    @Settings private readonly settings: Settings,
    @Inject(PoolsReconciler) private readonly pools: PoolsReconciler,
    @Inject(NetworksReconciler) private readonly networks: NetworksReconciler,
    @Inject(MembershipSwitch) private readonly membership: MembershipSwitch,
    @Log private readonly log: Log,
  ) {}

  /**
   * The reconcilers remove the networks and pools, which the new database does not have.
   * @param caller The member that runs the removal.
   */
  async run(caller: Caller): Promise<void> {
    if (caller.identity.kind !== 'member') throw new Fault('forbidden', 'not authorized');
    const before = await this.membership.leave();
    await dropFormerSettings(this.settings.paths);
    await this.networks.reconcile();
    await this.pools.reconcile();
    await this.membership.removeLog(before);
    const requestor = { ...caller, project: '' };
    await this.store.transaction(async (tx) => tx.emit(lifecycleEvent(requestor, { action: 'cluster-disabled', path: ['cluster'] })));
    this.membership.closeListenerSoon();
    this.log.info('this server has left its cluster');
  }
}
