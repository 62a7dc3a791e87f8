import { setImmediate as nextTurn } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { type CommonEntries, mapText, type ProxiedRoute, routeMaps, type RouteMaps } from './route-maps.js';
import { type TargetTrust, trustId } from './target-trust.js';

/** The entries of so many hosts are written in one turn of the event loop. */
const SLICE = 500;

/** The routes of all hosts, and which of them have changed. No entry of a map depends on two hosts. */
export class WantedMaps {
  private readonly routes = new Map<string, readonly ProxiedRoute[]>();
  /** What the changed hosts had at the last {@link takeChange}. */
  private readonly former = new Map<string, readonly ProxiedRoute[]>();
  private readonly passing = new Set<string>();
  private readonly trustsByHost = new Map<string, readonly TargetTrust[]>();
  private common: CommonEntries = {};

  get hostCount(): number {
    return this.routes.size;
  }

  get hasPassthrough(): boolean {
    return this.passing.size > 0;
  }

  /** By their IDs, in the order of those. */
  get trusts(): ReadonlyMap<string, TargetTrust> {
    const all = [...this.trustsByHost.values()].flat().map((trust) => [trustId(trust), trust] as const);
    return new Map(all.sort(([a], [b]) => a.localeCompare(b)));
  }

  set(host: string, routes: readonly ProxiedRoute[]): void {
    const before = this.routes.get(host) ?? [];
    if (isDeepStrictEqual(before, routes)) return;
    if (!this.former.has(host)) this.former.set(host, before);
    if (routes.length === 0) this.routes.delete(host);
    else this.routes.set(host, routes);
    if (routes.some(({ handling }) => handling?.passthrough)) this.passing.add(host);
    else this.passing.delete(host);
    const trusts = routes.flatMap(({ handling }) => handling?.trust ?? []);
    if (trusts.length === 0) this.trustsByHost.delete(host);
    else this.trustsByHost.set(host, trusts);
  }

  /** @returns The entries of the hosts that have changed since the last call. */
  takeChange(common: CommonEntries): { readonly before: RouteMaps; readonly after: RouteMaps } {
    const before = routeMaps([...this.former.values()].flat(), this.common);
    const routes = [...this.former.keys()].flatMap((host) => this.routes.get(host) ?? []);
    this.former.clear();
    this.common = common;
    return { before, after: routeMaps(routes, common) };
  }

  all(): RouteMaps {
    return routeMaps([...this.routes.values()].flat(), this.common);
  }

  /** The text of each map, by its name. */
  async files(): Promise<Map<string, string>> {
    const files = new Map<string, string>();
    const append = (maps: RouteMaps): void => {
      for (const [name, entries] of Object.entries(maps)) files.set(name, (files.get(name) ?? '') + mapText(entries));
    };
    append(routeMaps([], this.common));
    for (const hosts = [...this.routes.values()]; hosts.length > 0; await nextTurn()) append(routeMaps(hosts.splice(0, SLICE).flat(), {}));
    return files;
  }
}
