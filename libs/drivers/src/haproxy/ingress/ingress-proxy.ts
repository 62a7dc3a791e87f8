import { hash } from 'node:crypto';
import { openFilesMax } from '../../host/kernel/open-files.js';
import { HAPROXY_CONFIG, type HaproxyProcess, requireHaproxy } from '../haproxy.process.js';
import { DIRECT_MAP, type ProxyShape, RELAY_KEY, RELAY_PEERS, ROUTES_MAP, SCRIPT, TARGETS_MAP } from './config-words.js';
import { ingressConfig } from './ingress-config.js';
import { type Listener, listenersIn, overlaps, requireFree } from './listeners.js';
import { LogRings } from './log-rings.js';
import { ProxyCertificates } from './proxy-certificates.js';
import { PROXY_SCRIPT } from './proxy-script.js';
import { type LoggedRequest, requestsIn } from './request-log.js';
import { type CommonEntries, mapChanges, type ProxiedRoute, type RouteMaps, type Target, targetText } from './route-maps.js';
import { authoritiesOf, trustFile } from './target-trust.js';
import { WantedMaps } from './wanted-maps.js';

export interface WantedProxy extends Pick<ProxyShape, 'listeners' | 'settings' | 'members'>, CommonEntries {
  /** This member's certificate and key for the relay, and the certificates of all members. PEM. */
  readonly relay: { readonly own: string; readonly trusted: readonly string[] };
}

/** By the names of HAProxy's stick tables. `gpc0` counts responses. */
export type Counters = Readonly<Record<string, number>>;

/** The configuration that was last loaded with success. */
const LOADED_CONFIG = 'loaded.cfg';
/** Only a reload by somebody else needs the files of the maps. The more hosts they have, the less often they are written. */
const SAVE_PAUSE_MS_PER_HOST = 3;
/** The stage for passed TLS stays this long after its last route, so that no tenant can cause one reload after another. */
const PASSING_MS = 3600_000;

const only = (maps: RouteMaps, names: readonly string[]): Partial<RouteMaps> =>
  Object.fromEntries(Object.entries(maps).filter(([name]) => names.includes(name)));

/** The HAProxy of routes. Only a change of its {@link ProxyShape}, of the cluster's members or of its program reloads it. */
export class IngressProxy {
  private readonly certificates: ProxyCertificates;
  private readonly maps = new WantedMaps();
  /** Each worker that has followed all changes, with the names of its maps. Any other worker is asked. */
  private applied = new Map<number, readonly string[]>();
  private isSaved = false;
  private savedAtMs = -Infinity;
  private passedAtMs = -Infinity;
  private readonly rings: LogRings;

  constructor(
    readonly haproxy: HaproxyProcess,
    warn: (message: string) => void,
  ) {
    this.certificates = new ProxyCertificates(haproxy, warn);
    this.rings = new LogRings(haproxy.api);
  }

  get refusedHosts(): string[] {
    return this.certificates.refusedHosts;
  }

  /** Whether a further call of {@link converge} would write the files of the maps. */
  get isSaveDue(): boolean {
    return !this.isSaved && this.applied.size > 0 && performance.now() >= this.savedAtMs + this.maps.hostCount * SAVE_PAUSE_MS_PER_HOST;
  }

  /** All routes of a host, for the next call of {@link converge}. Not during one. */
  setRoutes(host: string, routes: readonly ProxiedRoute[]): void {
    this.maps.set(host, routes);
  }

  /** As {@link setRoutes}. @param pem The chain and the key, at most 12 KiB. */
  setCertificate(host: string, pem: string | undefined): void {
    this.certificates.set(host, pem);
  }

  /** None while HAProxy does not run. */
  async listeners(): Promise<Listener[]> {
    return listenersIn(await this.runningConfig());
  }

  /** @throws Fault if HAProxy is missing, or a different program has one of the ports */
  async requireAble(listeners: readonly Listener[]): Promise<void> {
    await requireHaproxy('The proxy for routes');
    await requireFree(listeners, await this.listeners());
  }

  /** One call at a time. @returns False if certificates are left for a further call. */
  async converge(wanted: WantedProxy): Promise<boolean> {
    this.certificates.settleWildcards();
    const running = await this.runningConfig();
    const { trusts } = this.maps;
    const authorities = Object.fromEntries([...trusts].map(([id, { ca }]) => [trustFile(id), authoritiesOf(ca)]));
    const files = { [RELAY_KEY]: wanted.relay.own, [RELAY_PEERS]: wanted.relay.trusted.join(''), [SCRIPT]: PROXY_SCRIPT, ...authorities };
    if (this.maps.hasPassthrough) this.passedAtMs = performance.now();
    const shape = { ...wanted, trusts, passesTls: performance.now() < this.passedAtMs + PASSING_MS, filesMax: openFilesMax() };
    const config = `# Files: ${hash('sha256', JSON.stringify(files))}\n${ingressConfig(shape)}`;
    // Before a reload: the workers must follow the routes even if it fails.
    const isDone = running !== '' && (await this.follow(wanted));
    if (running === config && !this.haproxy.isOutdated) return isDone;

    await this.requireAble(wanted.listeners);
    if (running !== '') await this.rings.keep();
    await this.haproxy.write(Object.entries({ ...files, [HAPROXY_CONFIG]: config }));
    this.applied.clear();
    this.maps.takeChange(wanted);
    await this.writeMaps();
    // The kernel does not bind a wildcard beside a single address.
    const isBlocking = (old: Listener): boolean => wanted.listeners.some((one) => overlaps(one, old) && one.address !== old.address);
    if (listenersIn(running).some(isBlocking)) await this.haproxy.stop();
    await this.certificates.loadAll();
    await this.haproxy.write([[LOADED_CONFIG, config]]);
    return this.follow(wanted);
  }

  /** By the ID of the route. They begin at zero with each worker. */
  async counters(): Promise<ReadonlyMap<string, Counters>> {
    const [worker] = (await this.haproxy.api.workers()).pids;
    const sums = new Map<string, Record<string, number>>();
    for (const [key, counters] of worker === undefined ? [] : await this.table(worker, 'https')) {
      const [, , , id = ''] = key.split('|');
      const sum = sums.get(id) ?? {};
      for (const [name, value] of Object.entries(counters)) sum[name] = (sum[name] ?? 0) + value;
      sums.set(id, sum);
    }
    return sums;
  }

  /** The latest requests of a route that visitors have sent to this member. */
  async requestsOf(id: string, limit: number): Promise<LoggedRequest[]> {
    if (!/^[\da-f]+$/.test(id) || (await this.haproxy.find()) === undefined) return [];
    return requestsIn(await this.rings.text(), id, limit);
  }

  /** Whether one of these instances still has requests to answer. Websockets do not count. */
  async hasRequests(targets: readonly Target[]): Promise<boolean> {
    const tables = await this.haproxy.api.forEachWorker((worker) => this.table(worker, 'https data.conn_cur gt 0'));
    const starts = targets.map((target) => `${targetText(target)}|`);
    return tables.some((busy) => [...busy.keys()].some((key) => starts.some((start) => key.startsWith(start))));
  }

  /** Empty while HAProxy does not run. */
  private async runningConfig(): Promise<string> {
    if ((await this.haproxy.find()) === undefined) return '';
    return (await this.haproxy.read(LOADED_CONFIG)) ?? (await this.haproxy.read(HAPROXY_CONFIG)) ?? '';
  }

  private async follow(common: CommonEntries): Promise<boolean> {
    const { api } = this.haproxy;
    const known = this.applied;
    const change = this.maps.takeChange(common);
    if (mapChanges(change.before, change.after).length > 0) this.isSaved = false;
    this.applied = new Map();
    const [current] = await api.forEachWorker(async (worker, isCurrent) => {
      const names = known.get(worker);
      // Without that table, it ignores the passwords and the allowed addresses of routes.
      if (!isCurrent && names === undefined && (await api.endIfForeign(worker, (tables) => !tables.includes('sources')))) return worker;
      const before = names === undefined ? await this.mapsOf(worker) : only(change.before, names);
      const after = names === undefined ? this.maps.all() : change.after;
      for (const command of mapChanges({ ...after, ...before }, after)) await api.ask(worker, command);
      this.applied.set(worker, Object.keys(before));
      return worker;
    });
    if (this.isSaveDue) await this.writeMaps();
    return current !== undefined && this.certificates.follow(current);
  }

  private async writeMaps(): Promise<void> {
    await this.haproxy.write(await this.maps.files());
    this.isSaved = true;
    this.savedAtMs = performance.now();
  }

  /** A worker that a different version of the daemon has started may lack some. */
  private async mapsOf(worker: number): Promise<Partial<RouteMaps>> {
    const maps: Record<string, Map<string, string>> = {};
    for (const name of [ROUTES_MAP, TARGETS_MAP, DIRECT_MAP]) {
      const entries = await this.map(worker, name);
      if (entries !== undefined) maps[name] = entries;
    }
    return maps;
  }

  private async map(worker: number, name: string): Promise<Map<string, string> | undefined> {
    const answer = await this.haproxy.api.ask(worker, { line: `show map ${name}`, expect: /^(0x|Unknown map|$)/ });
    if (answer.startsWith('Unknown map')) return undefined;
    return new Map([...answer.matchAll(/^0x\S+ (\S+) (\S+)$/gm)].map(([, key = '', value = '']) => [key, value]));
  }

  private async table(worker: number, query: string): Promise<Map<string, Counters>> {
    const answer = await this.haproxy.api.ask(worker, { line: `show table ${query}`, expect: /^# table/ });
    const countersIn = (text: string): Counters =>
      Object.fromEntries([...text.matchAll(/(\w+)=(\d+)/g)].map(([, name = '', value]) => [name, Number(value)]));
    return new Map([...answer.matchAll(/ key=(\S+)(.*)/g)].map(([, key = '', rest = '']) => [key, countersIn(rest)]));
  }
}
