import { Inject, Injectable } from '@nestjs/common';
import { type Fault, faultFrom } from '@incus/base/fault.js';
import { isTrue } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { listNetworks } from '@incus/db/repositories/networks/networks.repository.js';
import { listGatedInstances } from '@incus/db/repositories/stacks/stack-gates.repository.js';
import type { Commit, Store } from '@incus/db/store/store.js';
import { MAC, parseIp } from '@incus/drivers/network/addresses/ip-address.js';
import { type GatedTraffic, gateScript, hasGateRules, writeGates } from '@incus/drivers/network/firewall/gate-rules.js';
import { clock } from '../../core/clock.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { StoreOf } from '../../core/store.port.js';
import { networkFinder } from '../../networks/core/network-devices.js';
import { devicesOfType } from '../core/device-selectors.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { isWildcard, listensBesideDns } from '../devices/proxy/listen-addresses.js';
import { publishedPorts } from '../devices/proxy/published-ports.js';
import { gateObstacle } from './gate-obstacles.js';

const RETRY_MS = 2_000;
/** The rules outlast their daemon by at least this, which is the time in which a recovery still restores data. */
export const GATE_LIFE_MS = 15 * 60_000;
const RENEW_MS = 5 * 60_000;

/** While a gate is closed, these decide its instances, ports and addresses, and when it opens. */
const FOLLOWED = /^(workflows|instances|instances_config|instances_devices_config)$/;

/** Closes the routes, ports and NICs of the instances that wait for the verdict of an update, on this member (decision 138). */
@Injectable()
export class UpdateGates {
  private readonly passes = new Loop(
    () => this.pass(),
    (err) => {
      this.failure = faultFrom('Failed to write the firewall rules', err);
      this.log.warn({ err }, 'could not close or open the ports of a stack for its update; retrying');
      this.passes.cancel();
      this.passes.after(RETRY_MS);
    },
  );
  /** The instances of each update. */
  private gated: readonly (readonly InstanceRecord[])[] = [];
  /** The instances that are updated by themselves. */
  private readonly single = new Set<InstanceRecord>();
  /** Of the last pass. */
  private failure: Fault | undefined;
  /** The rules in the kernel. Undefined until the first pass. */
  private script: string | undefined;
  private unwatch = (): void => undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Settings private readonly settings: Settings,
    @Log private readonly log: Log,
  ) {}

  /** Call before routes are served, and before any instance starts. */
  start(): void {
    const concerns = ({ changes }: Commit): boolean =>
      changes.some(({ table }) => table === 'applied_sets' || (this.gated.length > 0 && FOLLOWED.test(table)));
    this.unwatch = this.store.watch((commit) => void (concerns(commit) && this.follow()), { onGap: () => this.follow() });
    this.runtime.untilGated = async (id) => void (this.runtime.withClosedRoutes.has(id) && (await this.passes.now()));
    this.follow();
  }

  /** The rules stay, because the next daemon rolls the update back. */
  stop(): Promise<void> {
    this.unwatch();
    return this.passes.stop();
  }

  /** Waits until the rules match the database. @throws If they could not be written */
  async confirm(): Promise<void> {
    await this.store.read(() => undefined);
    this.follow();
    await this.passes.now();
    if (this.failure !== undefined) throw this.failure;
  }

  /** See `gateObstacle`. */
  obstacleOf({ project, expandedConfig: config, expandedDevices: devices }: InstanceRecord): string | undefined {
    const finder = this.store.readNow((view) => networkFinder(view, listNetworks(view, '', undefined)));
    return gateObstacle({ config, devices, networkOf: (nic) => finder(project, nic), closed: [] });
  }

  /** Closes one instance for its own update. {@link open} must follow. @throws As {@link confirm} */
  close(instance: InstanceRecord): Promise<void> {
    this.single.add(instance);
    return this.confirm();
  }

  /** Safe to repeat. */
  open(instance: InstanceRecord): void {
    if (this.single.delete(instance)) this.follow();
  }

  private follow(): void {
    const before = this.runtime.withClosedRoutes;
    this.gated = [...this.store.readNow(listGatedInstances), ...[...this.single].map((instance) => [instance])];
    const after = new Set(this.gated.flat().map(({ id }) => id));
    this.runtime.withClosedRoutes = after;
    for (const id of [...before, ...after]) if (before.has(id) !== after.has(id) && this.runtime.isRunning(id)) this.runtime.tellChange(id);
    void this.passes.now();
  }

  private async pass(): Promise<void> {
    if (this.settings.fake) return;
    const untilMs = Math.ceil(clock.nowMs() / RENEW_MS) * RENEW_MS + GATE_LIFE_MS;
    const traffic = this.gated.map((instances) => ({
      relays: instances.flatMap((instance) => this.relaysOf(instance)),
      hwaddrs: instances.flatMap(hwaddrsOf),
    }));
    const script = gateScript(traffic, untilMs / 1000);
    if (this.script === undefined && script === '' && !(await hasGateRules())) this.script = '';
    if (script !== this.script) await writeGates(script);
    this.script = script;
    this.failure = undefined;
    if (script !== '') this.passes.after(RENEW_MS);
  }

  /** A program of the host may have the port of a stopped instance, and the DNS servers of networks have port 53. */
  private relaysOf(instance: InstanceRecord): GatedTraffic['relays'] {
    if (!this.runtime.isRunning(instance.id) && !/start$/.test(this.runtime.activity(instance.id) ?? '') && !this.single.has(instance))
      return [];
    return publishedPorts(instance.expandedDevices)
      .filter(({ options }) => !isTrue(options['nat']) && !listensBesideDns(options))
      .map((ports) => ({ ...ports, address: isWildcard(ports.address) ? undefined : parseIp(ports.address) }));
  }
}

const hwaddrsOf = ({ expandedConfig, expandedDevices }: InstanceRecord): string[] =>
  devicesOfType(expandedDevices, 'nic')
    .map(([device, { hwaddr }]) => (hwaddr || expandedConfig[`volatile.${device}.hwaddr`] || '').toLowerCase())
    .filter((hwaddr) => MAC.test(hwaddr));
