import { Inject, Injectable } from '@nestjs/common';
import { type HostEvent, openHostMonitor } from '@incus/drivers/host/helpers/host-monitor.js';
import { type AttachedRun, Helper, supervisor } from '@incus/drivers/host/helpers/supervisor.js';
import { isProxyingLink } from '@incus/drivers/instance/nics/routed-addresses.js';
import { egressGatewayOf } from '@incus/drivers/network/egress/egress-gateway.js';
import { NFT_TABLE } from '@incus/drivers/network/firewall/nft-network.js';
import { ownRules } from '@incus/drivers/network/firewall/own-rules.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { aligned, Loop } from '../../core/loop.js';
import { FirewallsReconciler } from '../../networks/reconcile/firewalls.reconciler.js';
import { Retries } from '../../core/retries.js';
import type { Difference } from './difference.js';
import { GuestComparison } from './guest-comparison.js';
import { HOST_PARTS, HostComparison, type HostPart } from './host-comparison.js';
import { NetworkComparison } from './network-comparison.js';

/** Events within this time cause one comparison. */
const SETTLE_MS = 200;
/** The shortest time between two repairs, for a program that keeps flushing. */
const REPAIR_PAUSE_MS = 2_000;
/** How often the programs of helpers are compared with those that are installed. */
const UPGRADES_MS = 60_000;

/** Repairs the host when the kernel reports a change that may have broken it. Nothing is compared at rest (decision 66). */
@Injectable()
export class HostWatch {
  private readonly suspected = new Set<HostPart>();
  private readonly repairs = new Loop(
    () => this.repair(),
    (err) => this.log.error({ err }, 'could not compare the host with the database'),
  );
  private readonly upgrades = new Loop(
    () => supervisor.followUpgrades(),
    (err) => this.log.error({ err }, 'could not look for upgraded programs'),
  );
  private readonly retries = new Retries<'repair'>((_what, err) => this.log.warn({ err }, 'host repair failed; retrying'));
  private readonly monitor = new Helper({ kind: 'monitor', start: () => this.open() });
  /** By `performance.now()`. */
  private repairedAtMs = Number.NEGATIVE_INFINITY;

  constructor(
    @Settings private readonly settings: Settings,
    @Inject(HostComparison) private readonly host: HostComparison,
    @Inject(NetworkComparison) private readonly networks: NetworkComparison,
    @Inject(GuestComparison) private readonly guests: GuestComparison,
    @Inject(FirewallsReconciler) private readonly firewalls: FirewallsReconciler,
    @Log private readonly log: Log,
  ) {}

  /** What is broken and could not be repaired. */
  get unrepaired(): Difference[] {
    return this.host.unrepaired;
  }

  /** Call when the networks are up and the running instances are known. */
  start(): void {
    if (this.settings.fake) return;
    this.guests.expectAdoption();
    this.monitor.keep();
    this.upgrades.every(aligned(UPGRADES_MS));
  }

  async stop(): Promise<void> {
    void this.upgrades.stop();
    await Promise.all([this.repairs.stop(), this.retries.stop(), this.monitor.stop(), this.networks.neighbours.stop()]);
  }

  /** Changes before the subscription have no event, so everything is compared after it. */
  private async open(): Promise<AttachedRun> {
    const monitor = await openHostMonitor(this.settings.paths.sidecar, NFT_TABLE, (event) => this.hear(event));
    this.firewalls.rulesChanged();
    this.hear({ kind: 'address' });
    this.networks.neighbours.suspect();
    this.suspect(...HOST_PARTS);
    return monitor;
  }

  private hear(event: HostEvent): void {
    if (event.kind === 'neighbour') return this.networks.neighbours.suspect(event.entry);
    if (event.kind === 'foreign' || event.kind === 'lost') this.firewalls.rulesChanged();
    if (event.kind === 'address' || event.kind === 'lost') {
      egressGatewayOf(this.settings.paths.run).repairSoon();
      this.networks.closedGuests.changed();
    }
    if (event.kind === 'table') ownRules.doubtAll();
    if (event.kind === 'table' || (event.kind === 'rules' && ownRules.hasAny(event.names))) this.suspect('firewall');
    else if (event.kind === 'link' && this.networks.has(event.name)) this.suspect('networks', 'nics');
    // A restart of the host's networking creates the operator's bridges again, and drops proxy ARP entries.
    else if (event.kind === 'bridge' || (event.kind === 'link' && isProxyingLink(event.name))) this.suspect('nics');
    // Older kernels drop those entries with the carrier too.
    else if (event.kind === 'carrier' && isProxyingLink(event.name)) this.suspect('nics');
    else if (event.kind === 'lost') this.suspect(...HOST_PARTS);
  }

  private suspect(...parts: readonly HostPart[]): void {
    for (const part of parts) this.suspected.add(part);
    this.repairs.after(Math.max(SETTLE_MS, this.repairedAtMs + REPAIR_PAUSE_MS - performance.now()));
  }

  private async repair(): Promise<void> {
    const parts = new Set(this.suspected);
    this.suspected.clear();
    for (const { object, message, status, advice } of await this.host.compare(parts, true)) {
      this.repairedAtMs = performance.now();
      if (status === 'repaired') this.log.warn({ object, fault: message }, 'repaired a change of the host that the daemon did not make');
      else this.log.warn({ object, fault: message, cause: advice }, 'could not repair the host');
    }
    if (parts.size > 0 && this.host.unsettled.length > 0) this.retries.later('repair', () => this.repairUnsettled());
  }

  private async repairUnsettled(): Promise<void> {
    const parts = new Set(this.host.unsettled);
    // NICs wait for their bridge.
    if (parts.has('networks')) parts.add('nics');
    await this.host.compare(parts, true);
    if (this.host.unsettled.length > 0) throw new Error(`Could not repair: ${this.host.unsettled.join(', ')}`);
  }
}
