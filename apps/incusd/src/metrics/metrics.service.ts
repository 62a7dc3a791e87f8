import { setImmediate as turn } from 'node:timers/promises';
import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { ServerConfigValues } from '@incus/api/server/server-config.js';
import { type InstanceRecord, listInstancesOfMember } from '@incus/db/repositories/instances/instances.repository.js';
import { nodesNow } from '@incus/db/repositories/cluster/nodes.repository.js';
import { serverConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import { remembered } from '@incus/db/store/remembered.js';
import type { Store } from '@incus/db/store/store.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { canMeasure, type MeasuredInstance as Measurable } from '@incus/drivers/instance/capabilities/measuring.js';
import { type Caller, isTrusted } from '../access/caller.js';
import { authorizerOf } from '../access/authorizer.js';
import { TrustStore } from '../access/trust.js';
import { measuredProjects } from '../access/rights.js';
import { clock } from '../clock.js';
import { type ThisMember, ThisMemberOf } from '../member/this-member.js';
import { InstanceRuntime } from '../instances/core/instance-runtime.js';
import { SpecBuilder } from '../instances/spec/spec-builder.js';
import { Log } from '../log.js';
import { StoreOf } from '../store.port.js';
import { LongText } from './exposition.js';
import { type MeasuredInstance, writeInstanceSeries } from './instance-series.js';
import { ServerMetrics } from './server-metrics.js';
import { isFalse } from '@incus/api/values/go-text.js';
import { HttpsListener } from '../server/https-listener.js';

/** What was measured is shown again for so long, in milliseconds: two that scrape do not make it twice the work. */
const KEPT_MS = 8_000;

/** From so many instances on others get their turn while the text is written. */
const CALM_COUNT = 50;

interface Kept {
  readonly untilMs: number;
  readonly instances: Promise<readonly MeasuredInstance[]>;
  /** As they were written for somebody, by what that one sees. */
  readonly texts: Map<string, Promise<readonly Buffer[]>>;
}

/** One group of Prometheus' HTTP service discovery. */
export interface MetricsTarget {
  readonly targets: readonly string[];
  readonly labels: Readonly<Record<string, string>>;
}

/** `GET /1.0/metrics`: the instances of this member, and the daemon itself. */
@Injectable()
export class MetricsService {
  private kept: Kept | undefined;
  private readonly ownInstances = remembered((view) => listInstancesOfMember(view, this.thisMember.id).map((record) => this.known(record)));

  constructor(
    @StoreOf private readonly store: Store,
    @TrustStore private readonly trust: TrustStore,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(ServerMetrics) private readonly server: ServerMetrics,
    @Inject(HttpsListener) private readonly https: HttpsListener,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {}

  /**
   * @param certificate Fingerprint of what the caller showed; empty: nothing. @param project Empty: all of them
   * @throws Fault `forbidden` for whoever may not see figures
   */
  async text(caller: Caller, certificate: string, project: string): Promise<readonly Buffer[]> {
    const allowed = this.allowed(caller, certificate);
    const kept = this.measured();
    const view = JSON.stringify([project, allowed === undefined ? null : [...allowed].sort()]);
    const written = kept.texts.get(view) ?? this.write(await kept.instances, project, allowed);
    kept.texts.set(view, written);
    const own = await this.server.text(allowed);
    return [...(await written), Buffer.from(`${own}# EOF\n`)];
  }

  /** Others get their turn between series: a thousand instances are tens of thousands of lines. */
  private async write(
    instances: readonly MeasuredInstance[],
    project: string,
    allowed: ReadonlySet<string> | undefined,
  ): Promise<readonly Buffer[]> {
    const shown = instances.filter((one) => (project === '' || one.project === project) && (allowed?.has(one.project) ?? true));
    const text = new LongText();
    for (const _ of writeInstanceSeries(shown, text)) if (shown.length > CALM_COUNT) await turn();
    return text.pieces;
  }

  /** Where figures are to be had, as Prometheus' HTTP service discovery wants it. @throws Fault as {@link text} */
  targets(caller: Caller, certificate: string): readonly MetricsTarget[] {
    this.allowed(caller, certificate);
    if (!this.thisMember.isClustered) {
      const addresses = this.https.addresses();
      return addresses.length === 0 ? [] : [{ targets: addresses.slice(0, 1), labels: { __meta_incus_member: 'none' } }];
    }
    return nodesNow(this.store)
      .filter((node) => node.state !== 'pending')
      .map((node) => ({ targets: [node.address], labels: { __meta_incus_member: node.name } }));
  }

  /** Projects whose instances the caller may see; undefined: all. */
  private allowed(caller: Caller, certificate: string): ReadonlySet<string> | undefined {
    if (!this.isGuarded()) return undefined;
    const rights = isTrusted(caller) ? authorizerOf(caller) : this.trust.measuring(certificate);
    if (rights === undefined) throw new Fault('forbidden', 'not authorized');
    const scriptlet = isTrusted(caller)
      ? caller.scriptlet
      : this.trust.scriptlet.of({ ...caller, requestor: { ...caller.requestor, protocol: 'tls', username: certificate } });
    return scriptlet === undefined ? rights.projects : this.store.readNow((view) => measuredProjects(view, scriptlet, rights.projects));
  }

  private isGuarded(): boolean {
    return new ServerConfigValues(serverConfigNow(this.store)).bool('core.metrics_authentication');
  }

  private measured(): Kept {
    if (this.kept === undefined || this.kept.untilMs <= clock.nowMs()) {
      const instances = this.measure();
      const kept = { untilMs: clock.nowMs() + KEPT_MS, instances, texts: new Map<string, Promise<readonly Buffer[]>>() };
      this.kept = kept;
      // A failure is nobody else's answer.
      instances.catch(() => void (this.kept === kept && (this.kept = undefined)));
    }
    return this.kept;
  }

  /** All running instances in one go, whoever asks. */
  private async measure(): Promise<readonly MeasuredInstance[]> {
    const running = this.ownInstances(this.store).filter(({ id }) => this.runtime.isRunning(id));
    const measured: MeasuredInstance[] = [];
    for (const driver of this.runtime.allDrivers) {
      if (!canMeasure(driver)) continue;
      const own = running.filter((record) => record.type === driver.type);
      const asked = own.flatMap((record) => this.measurable(record));
      const found = await driver.measure(asked);
      for (const { id, project, name, type } of own) {
        const figures = found.get(id);
        if (figures !== undefined) measured.push({ project, name, type, figures });
        else if (this.runtime.isRunning(id)) this.log.warn({ project, instance: name }, 'could not read the metrics of a running instance');
      }
    }
    return measured;
  }

  private known(record: InstanceRecord): KnownInstance {
    const { id, project, name, type } = record;
    // One that runs and has none that was applied was found again after a start of the daemon.
    const isFoundAgain = this.runtime.isRunning(id) && this.runtime.applied(id) === undefined;
    const spec = isFoundAgain ? this.specs.known(record) : undefined;
    return { id, project, name, type, disks: disksOf(record), spec };
  }

  private measurable({ id, disks, spec: foundAgain }: KnownInstance): Measurable[] {
    const handle = this.runtime.handle(id);
    const spec = this.runtime.applied(id) ?? foundAgain;
    if (handle === undefined || spec === undefined) return [];
    const filesystems = disks.map(({ source, mountpoint }) => ({ source: source ?? spec.volumePath, mountpoint }));
    return [{ spec, handle, filesystems }];
  }
}

interface KnownDisk {
  /** Undefined: the instance's own volume. */
  readonly source: string | undefined;
  readonly mountpoint: string;
}

/** Of a record only what is measured by: a thousand of them are remembered. */
interface KnownInstance extends Pick<InstanceRecord, 'id' | 'project' | 'name' | 'type'> {
  readonly disks: readonly KnownDisk[];
  readonly spec: InstanceSpec | undefined;
}

const disksOf = ({ expandedDevices }: InstanceRecord): KnownDisk[] =>
  Object.values(expandedDevices).flatMap((device): KnownDisk[] => {
    const { path: mountpoint = '', source = '', pool = '' } = device;
    if (device['type'] !== 'disk' || mountpoint === '' || isFalse(device['attached'])) return [];
    if (mountpoint === '/') return [{ source: undefined, mountpoint }];
    return pool === '' && source.startsWith('/') ? [{ source, mountpoint }] : [];
  });
