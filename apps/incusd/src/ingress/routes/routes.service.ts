import { Inject, Injectable, type OnModuleDestroy } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import { splitHostPort } from '@incus/base/host-port.js';
import { byRouteName, parseRoute, routeName, wildcardOf } from '@incus/api/ingress/route-config.js';
import type { Route, RouteStatus } from '@incus/api/ingress/route.js';
import { ingressSettings, routeUrl } from '@incus/api/ingress/settings.js';
import { listServers } from '@incus/db/repositories/cluster/nodes.repository.js';
import {
  type RouteClaim,
  routeClaimsOfInstance,
  routeClaimsOfProject,
  serverRouteClaims,
} from '@incus/db/repositories/ingress/routes.repository.js';
import { readServerConfig, readSettings } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { hostAddresses } from '@incus/drivers/host/network/host-addresses.js';
import { findInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { Caller } from '../../core/access/caller.js';
import { seesClaim } from '../../core/access/route-rights.js';
import { clock } from '../../core/clock.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { StoreOf } from '../../core/store.port.js';
import { certificateChecks } from '../certificates/certificate-checks.js';
import { backendChecks, proxyChecks } from '../proxy/proxy-checks.js';
import { DnsAnswers } from './dns-answers.js';
import { dnsCheck, nameToLookUp, proxyAddresses } from './dns-check.js';
import { LIGHT_SLICE, SlicedRead } from '../../core/sliced-read.js';
import { RouteIndex } from '../core/route-index.js';
import type { RouteRows } from '../core/route-rows.js';
import { routePolicyOf } from '../core/route-handling.js';
import { optionsProblem, redirectCircle, shownOptions } from './option-checks.js';
import { ANSWER_MS, type Freshness, RouteTrials } from './route-trials.js';
import { TargetPins } from './target-pins.js';
import { troubledRoutes } from './troubled-routes.js';

const DNS_PATIENCE_MS = 500;
const WORST_FIRST: readonly RouteStatus[] = ['failed', 'warning', 'pending'];
const FRESHNESS = {
  ofList: { ageMs: 10_000, patienceMs: 1_000 },
  ofOne: { ageMs: 0, patienceMs: ANSWER_MS },
  ofHealth: { ageMs: 30_000, patienceMs: 1_000 },
} as const satisfies Readonly<Record<string, Freshness>>;

const statusOf = (checks: Route['checks']): RouteStatus =>
  WORST_FIRST.find((one) => Object.values(checks).some((check) => check.status === one)) ?? 'ok';

const allRoutesOf = (rows: RouteRows, host: string): RouteClaim[][] => [...byRouteName(rows.claimsOf(host)).values()];

const namesOf = (claims: readonly RouteClaim[]): string[] => claims.flatMap(({ host }) => nameToLookUp(host) ?? []);

/** Undefined: all. */
function hostsAskedFor(view: View, { allProjects, project }: Caller, instance: string, name: string): Set<string> | undefined {
  const route = name === '' ? undefined : parseRoute(name);
  if (typeof route === 'string') throw invalid(route, because('invalid-value', 'route'));
  if (route !== undefined) return new Set([route.host, wildcardOf(route.host)]);
  if (allProjects) return undefined;
  if (instance === '') return new Set([...serverRouteClaims(view), ...routeClaimsOfProject(view, project)].map(({ host }) => host));
  const id = findInstance(view, project, instance)?.id;
  return new Set(id === undefined ? [] : routeClaimsOfInstance(view, id).map(({ host }) => host));
}

function visibleRoutes(rows: RouteRows, host: string, caller: Caller, instance: string): RouteClaim[][] {
  const visible = rows.claimsOf(host).filter((one) => (caller.allProjects || one.project === caller.project) && seesClaim(caller, one));
  return [...byRouteName(visible).values()].filter((claims) => instance === '' || claims.some((one) => one.instance === instance));
}

const isLookedUpFor = (rows: RouteRows, name: string): boolean =>
  namesOf([...rows.claimsOf(name), ...rows.claimsOf(wildcardOf(name))]).includes(name);

/** `GET /1.0/x-routes`. Each member stores the state of its proxy and backends, so only the check `request` asks them. */
@Injectable()
export class RoutesService implements OnModuleDestroy {
  private readonly dns = new DnsAnswers();
  /** The hosts in which health has found a problem, and those that it has yet to try in this round. */
  private troubled: readonly string[] = [];
  private untried: string[] = [];

  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @Inject(RouteIndex) private readonly index: RouteIndex,
    @Inject(RouteTrials) private readonly trials: RouteTrials,
    @Inject(TargetPins) private readonly pins: TargetPins,
  ) {}

  onModuleDestroy(): void {
    this.dns.keepOnly(() => false);
  }

  /** A caller sees a route with those of its instances that they may see. The two filters can be empty. */
  async list(caller: Caller, instance: string, name: string): Promise<Route[]> {
    const hosts = await this.store.read((view) => hostsAskedFor(view, caller, instance, name));
    return this.index.use(async (rows) => {
      const read = new SlicedRead(this.store);
      const routesOf = (slice: readonly string[]): RouteClaim[][] => slice.flatMap((host) => visibleRoutes(rows, host, caller, instance));
      const routes = await read.collect([...(hosts ?? rows.hosts())], (_view, slice) => routesOf(slice), LIGHT_SLICE);
      if (hosts === undefined || instance + name === '') this.dns.keepOnly((one) => isLookedUpFor(rows, one));
      if (routes.length === 0) return [];
      await this.dns.refresh(namesOf(routes.flat()), DNS_PATIENCE_MS);
      await this.index.caughtUp();
      const described = await read.collect(routes, (view, slice) => this.describe(view, rows, slice), LIGHT_SLICE);
      const tried = await this.tried(described, name === '' ? FRESHNESS.ofList : FRESHNESS.ofOne);
      return tried.sort((a, b) => (a.name < b.name ? -1 : 1));
    });
  }

  /** For health. Each call checks the routes that had a problem, and the next few of the others. */
  troubles(): Promise<Route[]> {
    return this.index.use(async (rows) => {
      if (this.untried.length === 0) {
        this.untried = [...rows.hosts()];
        this.dns.keepOnly((one) => isLookedUpFor(rows, one));
      }
      const hosts = new Set([...this.troubled, ...this.untried.splice(-this.trials.batchSize)]);
      const routes = [...hosts].flatMap((host) => allRoutesOf(rows, host));
      if (routes.length === 0) return [];
      await this.dns.refresh(namesOf(routes.flat()), DNS_PATIENCE_MS);
      const described = this.store.readNow((view) => this.describe(view, rows, routes));
      const unwell = troubledRoutes(await this.tried(described, FRESHNESS.ofHealth));
      this.troubled = unwell.map(({ host }) => host);
      return unwell;
    });
  }

  private async tried(routes: readonly Route[], freshness: Freshness): Promise<Route[]> {
    await this.trials.refresh(routes, freshness);
    return routes.map((route) => {
      const request = this.trials.checkOf(route);
      const checks = { ...route.checks, ...(request && { request }) };
      return request === undefined ? route : { ...route, checks, status: statusOf(checks) };
    });
  }

  private describe(view: View, rows: RouteRows, routes: readonly RouteClaim[][]): Route[] {
    const settings = ingressSettings(readServerConfig(view));
    const ofMembers = listServers(view).flatMap(({ identity, address }) => (identity === undefined ? [] : splitHostPort(address).host));
    const addresses = proxyAddresses(settings, [...hostAddresses(false), ...ofMembers]);
    const proxyOf = proxyChecks(view, this.peers, settings);
    const certificateOf = certificateChecks(
      view,
      rows,
      routes.flat().map(({ host }) => host),
      clock.nowMs(),
    );
    const backendsOf = backendChecks(view, rows, this.peers);
    const policy = routePolicyOf(readSettings(view));
    return routes.map((claims) => {
      const { host, path, project } = claims[0]!;
      const ofHost = rows.servedClaimsOf(host);
      const present = ofHost.filter((claim) => claim.path === path && claim.project === project && claim.servingPath === undefined);
      // The route may have gone since the list began.
      const sharers = present.length === 0 ? claims : present;
      const { backends, check } = backendsOf(claims);
      const problem = this.pins.checkOf(sharers[0]!) ?? redirectCircle(rows, sharers[0]!) ?? optionsProblem(sharers, ofHost);
      const backend = (check.status === 'ok' ? problem : undefined) ?? check;
      const dns = dnsCheck(host, this.dns.of(nameToLookUp(host) ?? host), addresses);
      const checks = { proxy: proxyOf(host), dns, certificate: certificateOf(host), backend };
      const options = shownOptions(sharers, ofHost, policy);
      const url = routeUrl({ host, path }, settings);
      const lockedBy = present[0]?.lockedBy;
      return {
        name: routeName({ host, path }),
        host,
        path,
        project,
        url,
        options,
        ...(lockedBy && { locked_by: lockedBy }),
        backends,
        status: statusOf(checks),
        checks,
      };
    });
  }
}
