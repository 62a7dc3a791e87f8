import { isIP } from 'node:net';
import { Inject, Injectable } from '@nestjs/common';
import { type IngressSettings, ingressSettings } from '@incus/api/ingress/settings.js';
import { messageOf } from '@incus/base/fault.js';
import { within } from '@incus/base/within.js';
import { listProxies, type ProxyRecord, type RouteBackendRecord } from '@incus/db/repositories/ingress/proxies.repository.js';
import { globalConfigNow, serverConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Commit, Store } from '@incus/db/store/store.js';
import type { Counters } from '@incus/drivers/haproxy/ingress/ingress-proxy.js';
import { type Listener, listenersOf } from '@incus/drivers/haproxy/ingress/listeners.js';
import type { Target } from '@incus/drivers/haproxy/ingress/route-maps.js';
import { clock } from '../../core/clock.js';
import { Log } from '../../core/log.js';
import { aligned, Loop } from '../../core/loop.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { presentChoice } from '../certificates/certificate-choice.js';
import { accountThumbprint, orderedHosts } from '../certificates/served-certificates.js';
import { routePolicyOf } from '../core/route-handling.js';
import { HostTable } from './host-table.js';
import { OwnProxy } from './own-proxy.js';
import { ProxyReporter } from './proxy-reporter.js';
import type { RouteFacts } from './route-table.js';

const ROUND_MS = 1_000;
const ROUNDS_PER_LOG_CHECK = 30;
const RETRY_MS = 2_000;
/** A planned stop waits this long for open requests. */
const DRAIN_MS = 3_000;
const DRAIN_POLL_MS = 20;
const TABLES = ['ingress_proxies', 'acme_account', 'acme_orders'];

/** Makes this member's HAProxy match the database and the state of its instances (decision 111). */
@Injectable()
export class ProxyReconciler {
  /** Where HAProxy accepts connections now. */
  listeners: readonly Listener[] = [];
  readonly afterPass: (() => void)[] = [];
  private readonly passes = new Loop(
    () => this.pass(),
    (err) => this.retry(err),
  );
  private readonly rounds = new Loop(
    () => this.round(),
    (err) => this.retry(err),
  );
  private readonly reporter: ProxyReporter;
  private roundCount = 0;
  private membersUp = '';
  private absentAddresses = '';
  private failure = '';
  private isRunning = false;
  private hasStarted = false;
  /** The proxy is off, and nothing is left of it. */
  private isRemoved = false;
  private stopWatching = (): void => undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(OwnProxy) private readonly own: OwnProxy,
    @Inject(HostTable) private readonly table: HostTable,
    @Log private readonly log: Log,
  ) {
    this.reporter = new ProxyReporter(store, table.backends, log);
    table.backends.onRecords = (id) => this.reporter.note(id);
  }

  get isWanted(): boolean {
    return this.settings() !== undefined;
  }

  /** Whether HAProxy runs on this member. */
  get isServing(): boolean {
    return this.isRunning;
  }

  async start(): Promise<void> {
    // Later steps would take the floating address and the firewall rules from an HAProxy that they do not know.
    if (this.isWanted) await this.readListeners().catch((err: unknown) => this.retry(err));
    this.stopWatching = this.store.watch((commit) => this.hear(commit), { onGap: () => this.readAgain() });
    this.own.reconcile = () => this.passes.now();
    this.table.backends.start({ changed: () => void this.passes.now(), drain: (backends) => this.drain(backends) });
    // The floating address compares the digest of the table with its first value.
    await this.updateTable().catch((err: unknown) => this.retry(err));
    this.hasStarted = true;
    void this.passes.now();
  }

  /** HAProxy serves on, unless the instances stop too. */
  async stop({ host }: { readonly host: boolean }): Promise<void> {
    this.stopWatching();
    await Promise.all([this.rounds.stop(), this.passes.stop()]);
    if (host) await this.own.remove();
    await this.reporter.stop(ROUND_MS);
    this.table.clear();
  }

  /** @returns Why the proxy is not as configured; else empty. */
  async reconcile(): Promise<string> {
    await this.passes.now();
    await this.reporter.writes.now();
    return this.failure;
  }

  /** Resolves when the proxy has what this replica has. It waits for no write. */
  follow(): Promise<void> {
    return this.passes.now();
  }

  /** By the ID of the route. A route without requests has none. */
  async counters(): Promise<ReadonlyMap<string, Counters>> {
    return (this.isRunning ? await this.own.driver?.counters() : undefined) ?? new Map();
  }

  private settings(): IngressSettings | undefined {
    return this.thisMember.isWitness ? undefined : ingressSettings(serverConfigNow(this.store));
  }

  private hear(commit: Commit): void {
    const touches = (...tables: string[]): boolean => commit.changes.some(({ table }) => tables.includes(table));
    if (touches('config', 'nodes', 'nodes_roles')) void this.passes.now();
    if (this.isRemoved) return;
    if (touches(...TABLES)) void this.passes.now();
    for (const { table, before } of commit.changes)
      if (table === 'mesh_ports' && before) this.table.backends.probeAgain(Number(before['instance_id']));
  }

  private readAgain(): void {
    this.reporter.noteAll();
    void this.passes.now();
  }

  private retry(err: unknown): void {
    if (messageOf(err) !== this.failure) this.log.error({ err }, 'could not apply the proxy for routes; retrying');
    this.failure = messageOf(err);
    this.passes.after(RETRY_MS);
  }

  private async round(): Promise<void> {
    const membersUp = String(this.peers.others().map((node) => this.peers.isHostUp(node)));
    if (membersUp !== this.membersUp) void this.passes.now();
    this.membersUp = membersUp;
    if (this.table.isOutdated || this.own.driver?.isSaveDue) void this.passes.now();
    const settings = this.settings();
    if (settings !== undefined && this.own.cachedAbsentAddresses(settings) !== this.absentAddresses) void this.passes.now();
    if (++this.roundCount % ROUNDS_PER_LOG_CHECK === 0) await this.own.driver?.haproxy.boundLog();
  }

  private async updateTable(): Promise<void> {
    const settings = this.settings();
    if (settings === undefined) return;
    const surroundings = {
      self: this.thisMember.id,
      relays: this.relaysTo(this.otherProxies(), settings),
      caUrl: this.store.readNow(presentChoice).caUrl,
      policy: routePolicyOf(globalConfigNow(this.store)),
      verifiesTargets: this.peers.gate.has('pinnedTargets'),
      console: this.own.consoleSocket,
    };
    await this.table.update(surroundings, () => void this.passes.now());
  }

  private otherProxies(): ProxyRecord[] {
    return this.store.readNow(listProxies).filter(({ nodeId }) => nodeId !== this.thisMember.id);
  }

  private async pass(): Promise<void> {
    if (!this.hasStarted) return;
    const settings = this.settings();
    if (settings === undefined) return this.remove();
    this.isRemoved = false;
    this.rounds.every(aligned(ROUND_MS));
    this.absentAddresses = this.own.cachedAbsentAddresses(settings);
    const [address, { certificate, key }] = await Promise.all([this.own.relayAddress(), this.own.relayKey()]);

    await this.updateTable();
    try {
      const others = this.otherProxies();
      const wanted = {
        listeners: listenersOf(settings, address),
        settings,
        members: others.map((proxy) => proxy.address).filter((one) => isIP(one) !== 0),
        relay: { own: certificate + key, trusted: [certificate, ...others.map((proxy) => proxy.certificate)] },
        thumbprint: this.store.readNow(accountThumbprint),
        ordered: this.store.readNow(orderedHosts),
      };
      if (!(await this.own.converge(wanted, this.table.backends.guarded, this.table.hostSockets))) this.passes.after(0);
      else if (this.own.guard.hasFailed) this.passes.after(RETRY_MS);
      if (this.own.workerGuard.failure === '') this.failure = '';
      else this.retry(new Error(this.own.workerGuard.failure));
    } catch (error) {
      this.retry(error);
    }
    this.isRunning = this.own.driver === undefined || (await this.own.driver.haproxy.find()) !== undefined;
    await this.readListeners();
    const refusedHosts = this.own.driver?.refusedHosts.join() ?? '';
    const nodeId = this.thisMember.id;
    const proxy = { nodeId, address, certificate, error: this.failure, refusedHosts, absentAddresses: this.absentAddresses };
    this.reporter.report({ nodeId, proxy });
  }

  private async readListeners(): Promise<void> {
    this.announce((await this.own.driver?.listeners()) ?? []);
  }

  private announce(listeners: readonly Listener[]): void {
    this.listeners = listeners;
    for (const follow of this.afterPass) follow();
  }

  private relaysTo(proxies: readonly ProxyRecord[], { httpsPort: port }: IngressSettings): RouteFacts['relays'] {
    const entries = proxies.flatMap(({ nodeId, address, error }) => {
      const node = this.peers.find(nodeId);
      if (node === undefined || address === '') return [];
      return [[nodeId, { target: { kind: 'member', address, port }, isDoubtful: error !== '' || !this.peers.isHostUp(node) }] as const];
    });
    return new Map(entries);
  }

  private async remove(): Promise<void> {
    if (this.isRemoved) return;
    this.rounds.cancel();
    this.table.clear();
    this.isRunning = false;
    this.announce([]);
    await this.own.remove();
    this.reporter.report({ nodeId: this.thisMember.id, proxy: undefined });
    this.failure = '';
    this.isRemoved = true;
  }

  /** Every request for an instance passes the proxy of its member, so no other member has to be asked. */
  private async drain(backends: readonly RouteBackendRecord[]): Promise<void> {
    const targets = backends.map(({ address, port }): Target => ({ kind: 'instance', address, port }));
    const deadline = performance.now() + DRAIN_MS;
    const untilAnswered = async (): Promise<void> => {
      await this.passes.now();
      while (this.isRunning && performance.now() < deadline && (await this.own.driver?.hasRequests(targets)))
        await clock.sleep(DRAIN_POLL_MS);
    };
    await within(DRAIN_MS, untilAnswered()).catch((err: unknown) =>
      this.log.warn({ err }, 'could not wait for the open requests of a route'),
    );
  }
}
