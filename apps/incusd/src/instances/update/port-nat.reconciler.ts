import { Inject, Injectable } from '@nestjs/common';
import { type InstanceRecord, listInstancesByIds } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { NatProxies } from '@incus/drivers/instance/proxies/nat-proxies.js';
import { instanceKey } from '../../core/access/qualified-names.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { LIGHT_SLICE, SlicedRead } from '../../core/sliced-read.js';
import { StoreOf } from '../../core/store.port.js';
import { FirewallsReconciler } from '../../networks/reconcile/firewalls.reconciler.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { devicesWithoutNat, keepsClientSource } from '../devices/proxy/client-sources.js';
import { LiveUpdate } from './live-update.service.js';

/** A busy instance waits for the next pass, so that it does not hold up the others. */
const LOCK_MS = 1_000;
const RETRY_MS = 2_000;

/** Removes the NAT of a published port when the host's firewall begins to deny it, and adds it again afterwards. */
@Injectable()
export class PortNatReconciler {
  private readonly passes: Loop = new Loop(
    () => this.pass(),
    (err) => this.log.error({ err }, 'could not compare published ports with the firewall of this host'),
  );
  /** By instance: the denied devices and those with NAT, after the last refresh. A port may have other reasons for no NAT. */
  private settled = new Map<number, string>();
  /** An earlier daemon may have seen one. */
  private hadFirewall = true;

  constructor(
    @StoreOf private readonly store: Store,
    @Settings private readonly settings: Settings,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(LiveUpdate) private readonly live: LiveUpdate,
    @Inject(FirewallsReconciler) private readonly firewalls: FirewallsReconciler,
    @Log private readonly log: Log,
  ) {}

  /** Call after the running instances are known. */
  start(): void {
    if (this.settings.fake) return;
    this.firewalls.afterPass = () => void this.passes.now();
    void this.passes.now();
  }

  stop(): void {
    void this.passes.stop();
  }

  private async pass(): Promise<void> {
    const hasFirewall = (await this.firewalls.judge.tables()).length > 0;
    if (!hasFirewall && !this.hadFirewall) return;
    this.hadFirewall = hasFirewall;
    const running = await new SlicedRead(this.store).collect(this.runtime.runningIds(), listInstancesByIds, LIGHT_SLICE);
    const settled = new Map<number, string>();
    for (const instance of running.filter(({ expandedDevices }) => Object.values(expandedDevices).some(keepsClientSource))) {
      try {
        settled.set(instance.id, await this.follow(instance));
      } catch (err) {
        this.log.warn({ err, instance: instance.name, project: instance.project }, 'could not update the NAT of published ports; retrying');
        this.hadFirewall = true;
        this.passes.after(RETRY_MS);
      }
    }
    this.settled = settled;
  }

  private async follow({ id, project, name, expandedDevices }: InstanceRecord): Promise<string> {
    const withNat = (): Promise<string[]> => new NatProxies(this.settings.paths.run).devicesOf(instanceKey(project, name));
    const [denied, present] = [await devicesWithoutNat(this.firewalls.judge, expandedDevices), await withNat()];
    const devices = Object.entries(expandedDevices).flatMap(([device, options]) => (keepsClientSource(options) ? device : []));
    const state = JSON.stringify([denied, present]);
    if (this.settled.get(id) === state || devices.every((device) => denied.includes(device) !== present.includes(device))) return state;
    await this.runtime.exclusive(id, 'update', () => this.live.refresh(id), { timeoutMs: LOCK_MS, leavesFiles: true });
    return JSON.stringify([denied, await withNat()]);
  }
}
