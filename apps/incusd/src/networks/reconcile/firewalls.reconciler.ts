import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { within } from '@incus/base/within.js';
import { MANAGE_FIREWALLS } from '@incus/api/server/other-firewalls.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { serverConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Commit, Store } from '@incus/db/store/store.js';
import { KeptRules } from '@incus/drivers/network/other-firewalls/kept-rules.js';
import { EGRESS_KEY } from '@incus/api/instances/egress-config.js';
import { clock } from '../../core/clock.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { StoreOf } from '../../core/store.port.js';
import { DEVICE_TABLES } from '../core/device-tables.js';
import type { Judged, Need } from '../watches/blocked-traffic.js';
import { FirewallJudge } from '../watches/firewall-judge.js';
import { FirewallWarnings } from '../watches/firewall-warnings.js';
import { NetworkNeeds } from './network-needs.js';

/** The kernel reports no changes of iptables-legacy. */
const LOOK_MS = 60_000;
/** Changes within this time cause one pass. */
const GATHER_MS = 500;
/** A program that changes a large ruleset all the time gets at most this share of the daemon's time. */
const BUSY_SHARE = 0.1;
const GATHER_MS_MAX = 5_000;
/** A firewall that hangs delays a request by at most this much. */
const PATIENCE_MS = 20_000;
/** The same for the start and the stop of the daemon. */
const BRIEF_MS = 1_000;

/**
 * Compares the traffic that this member needs with the other firewalls of its host, and warns of what they drop. With
 * `network.manage_firewalls` it first keeps the needed rules in them (decision 86).
 */
@Injectable()
export class FirewallsReconciler {
  /** Why the last pass could not change rules. */
  failures: readonly string[] = [];
  /** The proxy for routes sets this. */
  ofProxy: () => Need[] = () => [];
  /** Runs when the rules of other firewalls may have changed. It must not wait for a lock. */
  afterPass: () => void = () => undefined;
  private readonly passes = new Loop(
    () => this.pass(),
    (err) => this.log.warn({ err }, 'could not read the firewall of this host'),
  );
  private readonly kept: KeptRules;
  /** Undefined until the start: an earlier pass would remove the rules of running instances. */
  private ofInstances: (() => Promise<Need[]>) | undefined;
  private looks: NodeJS.Timeout | undefined;
  private unwatch: (() => void) | undefined;
  /** By `performance.now()`, while a pass runs. */
  private passBeganMs: number | undefined;
  private lastPassMs = 0;
  /** What firewalld dropped when its rules were last compared in full. */
  private doubted = '';

  constructor(
    @Settings private readonly settings: Settings,
    @StoreOf private readonly store: Store,
    @Inject(NetworkNeeds) private readonly networks: NetworkNeeds,
    @Inject(FirewallJudge) readonly judge: FirewallJudge,
    @Inject(FirewallWarnings) readonly warnings: FirewallWarnings,
    @Log private readonly log: Log,
  ) {
    this.kept = new KeptRules(join(settings.paths.dir, 'managed-firewalls'));
  }

  get isManaged(): boolean {
    return isTrue(serverConfigNow(this.store)[MANAGE_FIREWALLS]);
  }

  /** Call when the networks are up and the running instances are known. @param isForeign Whether a row is of an instance elsewhere. */
  async start(ofInstances: () => Promise<Need[]>, isForeign: (change: Commit['changes'][number]) => boolean): Promise<void> {
    if (this.settings.fake) return;
    this.ofInstances = ofInstances;
    const matters = ({ table, before, after }: Commit['changes'][number]): boolean =>
      table === 'config' || DEVICE_TABLES.includes(table) || (after ?? before)?.['key'] === EGRESS_KEY;
    const concerns = ({ changes }: Commit): boolean => changes.some((change) => matters(change) && !isForeign(change));
    this.unwatch = this.store.watch((commit) => void (concerns(commit) && this.needsChanged()), { onGap: () => this.needsChanged() });
    this.looks = clock.every(LOOK_MS, () => this.rulesChanged());
    // A warning that is raised again before the start has ended stays acknowledged.
    await within(BRIEF_MS, this.passes.now());
  }

  /** The rules stay, as the guests do. */
  async stop(): Promise<void> {
    this.unwatch?.();
    clearInterval(this.looks);
    await within(BRIEF_MS, this.passes.stop());
  }

  needsChanged(): void {
    if (this.ofInstances !== undefined) this.passes.after(Math.min(GATHER_MS_MAX, Math.max(GATHER_MS, this.lastPassMs / BUSY_SHARE)));
  }

  rulesChanged(): void {
    this.judge.forget();
    this.needsChanged();
  }

  /** Waits until the rules match the configuration, unless a firewall is slow. It never rejects. @returns False if it gave up */
  async reconcile(): Promise<boolean> {
    if (this.ofInstances === undefined) return true;
    const spentMs = performance.now() - (this.passBeganMs ?? performance.now());
    const passed = this.passes.now().then(() => true);
    return (await within(Math.max(0, PATIENCE_MS - spentMs), passed)) === true;
  }

  async needs(): Promise<Need[]> {
    return [...this.networks.here(), ...this.ofProxy(), ...((await this.ofInstances?.()) ?? [])];
  }

  private async pass(): Promise<void> {
    const beganMs = performance.now();
    this.passBeganMs = beganMs;
    try {
      const { isManaged } = this;
      const isAlone = (await this.judge.tables()).length === 0 && !(await this.kept.hasAny());
      const needs = isAlone ? [] : await this.needs();
      let blocked = await this.keepAndJudge(needs, isManaged);
      if (isManaged && this.hasNewDoubts(blocked)) {
        this.kept.firewalld.doubt();
        blocked = await this.keepAndJudge(needs, isManaged);
        this.hasNewDoubts(blocked);
      }
      if (!this.passes.isStopped) this.warnings.replace(blocked, this.failures, isManaged);
      this.afterPass();
    } finally {
      this.passBeganMs = undefined;
      this.lastPassMs = performance.now() - beganMs;
    }
  }

  private async keepAndJudge(needs: readonly Need[], isManaged: boolean): Promise<Judged<Need>[]> {
    const { hasChanged, failures } = await this.kept.keep(isManaged ? needs : undefined, await this.judge.tables());
    // A firewall that was just loading its rules answers a moment later.
    if (failures.length > 0 && this.failures.length === 0) this.needsChanged();
    for (const cause of failures) if (!this.failures.includes(cause)) this.log.warn({ cause }, 'could not change a different firewall');
    this.failures = failures;
    if (hasChanged) this.judge.forget();
    return this.judge.blocked(needs);
  }

  /** Records what firewalld drops. It may have lost our rules, or the operator's own may deny the traffic for good. */
  private hasNewDoubts(judged: readonly Judged[]): boolean {
    const flows = judged.flatMap(({ blocked }) => blocked.flatMap(({ firewall, flow }) => (firewall === 'firewalld' ? [flow] : [])));
    const before = this.doubted;
    this.doubted = JSON.stringify(flows);
    return flows.length > 0 && this.doubted !== before;
  }
}
