import { isDeepStrictEqual } from 'node:util';
import { Inject, Injectable } from '@nestjs/common';
import type { RouteBackendRecord } from '@incus/db/repositories/ingress/proxies.repository.js';
import type { RouteClaim } from '@incus/db/repositories/ingress/routes.repository.js';
import type { InstanceHandle } from '@incus/drivers/instance/driver.js';
import type { GuardedBackend } from '@incus/drivers/network/firewall/backend-guard.js';
import { Log } from '../../core/log.js';
import { InstanceRuntime } from '../../instances/core/instance-runtime.js';
import { HealthMonitor } from '../../instances/health-checks/health-monitor.js';
import { servingState } from '../../instances/health-checks/serving-state.js';
import { BackendAddresses, type Reach } from './backend-addresses.js';
import { PortWatch } from './port-watch.js';

interface Backend {
  record: RouteBackendRecord;
  /** Identifies the run of the instance. */
  readonly handle: InstanceHandle | undefined;
  readonly port: PortWatch | undefined;
}

interface Follower {
  changed(): void;
  /** Resolves when the proxy sends these no more requests, and they have answered the open ones. It never rejects. */
  drain(backends: readonly RouteBackendRecord[]): Promise<void>;
}

/** The state of this member's instances behind routes. The proxy reads it from here, so it follows them without a quorum too. */
@Injectable()
export class LocalBackends {
  /** Gets the ID of an instance whose records may differ from the stored ones. */
  onRecords: (id: number) => void = () => undefined;
  /** By the ID of the instance. */
  private readonly backends = new Map<number, readonly Backend[]>();
  /** For the instances that use the NICs of a different one: the ID of that one. */
  private readonly owners = new Map<number, number>();
  private readonly changed = new Set<number>();
  /** Undefined after a change. */
  private guards: GuardedBackend[] | undefined;
  private readonly stopping = new Set<number>();
  private follower: Follower | undefined;
  private isFirst = true;

  constructor(
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(HealthMonitor) private readonly health: HealthMonitor,
    @Inject(BackendAddresses) private readonly addresses: BackendAddresses,
    @Log private readonly log: Log,
  ) {}

  /** The same array until a backend changes. */
  get guarded(): readonly GuardedBackend[] {
    return (this.guards ??= [...this.backends.values()].flat().flatMap(({ port }) => port?.guarded ?? []));
  }

  get hasChanged(): boolean {
    return this.changed.size > 0;
  }

  all(): RouteBackendRecord[] {
    return [...this.backends.values()].flat().map(({ record }) => record);
  }

  recordsOf(id: number): RouteBackendRecord[] {
    return this.backends.get(id)?.map(({ record }) => record) ?? [];
  }

  /** The IDs of the instances whose hosts need a further {@link follow}. */
  takeChanged(): number[] {
    const ids = [...this.changed];
    this.changed.clear();
    return ids;
  }

  /** Call after the health monitor has started. */
  start(follower: Follower): void {
    this.follower = follower;
    this.runtime.onChange((id) => this.probeAgain(id));
    this.runtime.onThaw((id) => this.compare(id));
    this.health.onResult(({ id }) => this.compare(id));
    this.runtime.whileDrained = (id, stop) => (this.dependingOn(id).length === 0 ? stop() : this.whileDrained(id, stop));
  }

  /** @param claims All that the instance has on this member. @param stored What the database has, from which a new daemon continues. */
  follow(id: number, claims: readonly RouteClaim[], stored: readonly RouteBackendRecord[]): void {
    const before = this.backends.get(id) ?? [];
    const former = this.recordsOf(id);
    const after = [...new Map(claims.map((claim) => [claim.port, claim])).values()].map((claim) => {
      const known = before.find(({ record, handle }) => record.port === claim.port && handle === this.runtime.handle(id));
      const inherited = this.isFirst && before.length === 0 ? stored.find(({ port }) => port === claim.port) : undefined;
      const backend = known ?? this.watch(claim, inherited);
      backend.record = { ...backend.record, nodeId: claim.nodeId, state: this.stateOf(backend), address: backend.port?.address ?? '' };
      return backend;
    });
    for (const backend of before) if (!after.includes(backend)) void backend.port?.probes.stop();
    if (after.length > 0) this.backends.set(id, after);
    else this.backends.delete(id);
    if (after.length === 0) this.owners.delete(id);
    // The other hosts of the instance have the former records.
    if (former.length > 0 && !isDeepStrictEqual(former, this.recordsOf(id))) this.changed.add(id);
    this.guards = undefined;
    this.onRecords(id);
  }

  /** Later backends begin as unknown, whatever the database says. */
  endInheritance(): void {
    this.isFirst = false;
  }

  /** After a change that may have given an instance different addresses. */
  probeAgain(id: number): void {
    for (const { port } of this.dependingOn(id)) void port?.probeAgain();
    this.compare(id);
  }

  private watch({ instanceId, port, nodeId }: RouteClaim, stored: RouteBackendRecord | undefined): Backend {
    const handle = this.runtime.handle(instanceId);
    const isServing = stored?.state === 'online' && stored.nodeId === nodeId;
    const record: RouteBackendRecord = isServing ? stored : { instanceId, port, nodeId, state: 'stopped', address: '' };
    const onFailure = (err: unknown): void => this.log.warn({ err, instanceId, port }, 'could not probe the backend of a route');
    const addresses: Pick<BackendAddresses, 'of' | 'probe'> = {
      of: (id) => this.reachOf(id),
      probe: (address, at) => this.addresses.probe(address, at),
    };
    const watch = handle && new PortWatch(record, record.address, addresses, () => this.noteChange(instanceId), onFailure);
    void watch?.probes.now();
    return { record, handle, port: watch };
  }

  reachOf(id: number): Reach {
    const reach = this.addresses.of(id);
    if (reach.ownerId === id) this.owners.delete(id);
    else this.owners.set(id, reach.ownerId);
    return reach;
  }

  private noteChange(id: number): void {
    this.changed.add(id);
    this.follower?.changed();
  }

  private stateOf({ record, port }: Backend): RouteBackendRecord['state'] {
    if (port === undefined) return 'stopped';
    if (this.stopping.has(record.instanceId) || this.stopping.has(port.ownerId)) return 'stopping';
    const state = servingState(this.runtime, this.health, record.instanceId, record.state === 'online');
    if (state === 'online' && this.runtime.withClosedRoutes.has(record.instanceId)) return 'starting';
    return state === 'online' ? port.state : state;
  }

  private compare(id: number): void {
    const differs = (one: Backend): boolean =>
      one.handle !== this.runtime.handle(one.record.instanceId) || one.record.state !== this.stateOf(one);
    for (const { record } of this.dependingOn(id).filter(differs)) this.noteChange(record.instanceId);
  }

  private dependingOn(id: number): Backend[] {
    const borrowers = [...this.owners].flatMap(([borrower, ownerId]) => (ownerId === id ? borrower : []));
    return [id, ...borrowers].flatMap((one) => this.backends.get(one) ?? []);
  }

  private async whileDrained(id: number, stop: () => Promise<void>): Promise<void> {
    this.stopping.add(id);
    try {
      this.compare(id);
      await this.follower?.drain(this.dependingOn(id).map(({ record }) => record));
      await stop();
    } finally {
      this.stopping.delete(id);
      this.probeAgain(id);
    }
  }
}
