import { Injectable } from '@nestjs/common';
import { blockedFlows, deniesSomeClient } from '@incus/drivers/network/other-firewalls/blocked-flows.js';
import type { FilterTable } from '@incus/drivers/network/other-firewalls/filter-table.js';
import type { Flow, Traffic } from '@incus/drivers/network/other-firewalls/flow.js';
import { type HostLinks, readFilterTables, readHostLinks } from '@incus/drivers/network/other-firewalls/host-filters.js';
import { Settings } from '../../core/config/settings.js';
import type { Judged } from './blocked-traffic.js';

/** Says which traffic the other firewalls of this host drop. It remembers their rules, so that a start runs no program. */
@Injectable()
export class FirewallJudge {
  private knownTables: Promise<FilterTable[]> | undefined;
  private knownLinks: Promise<HostLinks> | undefined;

  constructor(@Settings private readonly settings: Settings) {}

  /** Call when the rules may have changed. */
  forget(): void {
    this.knownTables = undefined;
    this.knownLinks = undefined;
  }

  /** @throws Fault */
  async tables(): Promise<readonly FilterTable[]> {
    if (this.settings.fake) return [];
    this.knownTables ??= this.unlessFailed(readFilterTables());
    return this.knownTables;
  }

  /** @returns Those that have a blocked flow. @throws Fault */
  async blocked<T extends Traffic>(needed: readonly T[]): Promise<Judged<T>[]> {
    const tables = await this.tables();
    if (tables.length === 0) return [];
    this.knownLinks ??= this.unlessFailed(readHostLinks());
    const links = await this.knownLinks;
    const judged: Judged<T>[] = [];
    for (const one of needed) judged.push({ ...one, blocked: await blockedFlows(one.flows, tables, links) });
    return judged.filter(({ blocked }) => blocked.length > 0);
  }

  /** Whether the host takes these connections from every client. False if its rules cannot be read. */
  async admitsEveryone(flows: readonly Flow[]): Promise<boolean> {
    try {
      const tables = await this.tables();
      if (tables.length === 0) return true;
      this.knownLinks ??= this.unlessFailed(readHostLinks());
      const links = await this.knownLinks;
      return !flows.some((flow) => deniesSomeClient(flow, tables, links));
    } catch {
      // The reconciler of firewalls reports the cause.
      return false;
    }
  }

  private async unlessFailed<T>(reading: Promise<T>): Promise<T> {
    try {
      return await reading;
    } catch (error) {
      this.forget();
      throw error;
    }
  }
}
