import { Inject, Injectable } from '@nestjs/common';
import type { Store } from '@incus/db/store/store.js';
import { clock } from '../../core/clock.js';
import { Log } from '../../core/log.js';
import { StoreOf } from '../../core/store.port.js';
import { DEVICE_TABLES } from '../core/device-tables.js';
import { NetworkLock } from '../state/network-lock.js';
import { NetworksHere } from '../state/networks-here.js';
import { isOvnNetwork, OverlayRepair } from './overlay-repair.js';
import { OvnSettings } from './ovn-settings.js';

/** Changes in OVN come in bursts, and another member's change there arrives before its commit to the cluster's database. */
const SETTLE_MS = 1_000;
/** The back-off doubles after each failure, such as an unreachable OVN, up to this limit. */
const RETRY_MAX_MS = 10_000;
/** A steady stream of changes delays a comparison by at most this long. */
const DELAY_MAX_MS = 10_000;

/** Decides when {@link OverlayRepair} runs: at the start, after changes in OVN or of NICs, and again after a failure. */
@Injectable()
export class OverlayReconciler {
  private timer: NodeJS.Timeout | undefined;
  /** When the planned comparison runs at the latest. */
  private dueMs: number | undefined;
  private retryMs = SETTLE_MS;
  /** A comparison runs or waits for the lock. There is never a second one, because requests wait in the same queue. */
  private isBusy = false;
  /** Something changed after the running comparison began. */
  private isDirty = false;
  private unwatch: (() => void) | undefined;
  private isStopped = false;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(OvnSettings) private readonly settings: OvnSettings,
    @Inject(NetworkLock) private readonly lock: NetworkLock,
    @Inject(OverlayRepair) private readonly repair: OverlayRepair,
    @Inject(NetworksHere) private readonly here: NetworksHere,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    this.settings.onForeignChange = () => this.schedule(SETTLE_MS);
    // Writes the ports of NICs that no request wrote, such as those of recovered instances or of an offline member's instances.
    this.unwatch = this.store.watch(({ changes }) => {
      if (changes.some(({ table }) => DEVICE_TABLES.includes(table)) && this.here.all.some(isOvnNetwork)) this.schedule(SETTLE_MS);
    });
    if (this.repair.hasNetworks()) this.schedule(0);
  }

  stop(): void {
    this.isStopped = true;
    this.unwatch?.();
    clearTimeout(this.timer);
    this.repair.close();
  }

  private schedule(delayMs: number): void {
    this.isDirty = true;
    if (this.isStopped || this.isBusy) return;
    clearTimeout(this.timer);
    this.dueMs ??= performance.now() + DELAY_MAX_MS;
    this.timer = clock.after(Math.max(0, Math.min(delayMs, this.dueMs - performance.now())), () => void this.compare());
  }

  private async compare(): Promise<void> {
    this.dueMs = undefined;
    this.isBusy = true;
    const failures = await this.lock.take(() => this.repairNow()).catch((error: unknown) => [error]);
    this.isBusy = false;
    for (const error of failures) this.log.error({ err: error }, 'could not compare networks with OVN; retrying');
    if (failures.length > 0) this.schedule(this.retryMs);
    else if (this.isDirty) this.schedule(SETTLE_MS);
    this.retryMs = failures.length > 0 ? Math.min(2 * this.retryMs, RETRY_MAX_MS) : SETTLE_MS;
  }

  private async repairNow(): Promise<readonly unknown[]> {
    this.isDirty = false;
    return this.repair.run((id) => this.log.info({ network: id }, 'removed leftovers of a network from OVN'));
  }
}
