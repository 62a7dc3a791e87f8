import { Inject, Injectable } from '@nestjs/common';
import { within } from '@incus/base/within.js';
import { networkOwnerOf } from '@incus/api/instances/oci-network.js';
import { isRestrictedProject } from '@incus/api/projects/project-restrictions.js';
import {
  findInstanceById,
  type InstanceRecord,
  listInstancesByIds,
  listInstancesOfMember,
} from '@incus/db/repositories/instances/instances.repository.js';
import { listProjects } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { idsByName } from '@incus/db/repositories/instances/instance-ids.js';
import { clock } from '../../core/clock.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { WorkScheduler } from '../../core/operations/work-scheduler.js';
import { StoreOf } from '../../core/store.port.js';
import { Log } from '../../core/log.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import type { StartCondition, StartConditions } from './start-conditions.port.js';
import { LIGHT_SLICE, SlicedRead } from '../../core/sliced-read.js';

/** For so long in total, a shutdown keeps routers and databases running for the restricted projects that stop before them. */
const TENANT_STOPS_MS = 60_000;
/** Node's timers cannot wait longer. */
const DELAY_MS_MAX = 2 ** 31 - 1;

type Work = (instance: InstanceRecord) => Promise<void>;

interface Batch {
  readonly priority: number;
  readonly run: (onDelay: () => void) => Promise<unknown>;
}

const numberOf = (instance: InstanceRecord | undefined, key: string): number => Number(instance?.expandedConfig[key] ?? '0');
const priority = (instance: InstanceRecord | undefined): number => numberOf(instance, 'boot.autostart.priority');
const stopPriority = (instance: InstanceRecord): number => numberOf(instance, 'boot.stop.priority');
const delayMs = (instance: InstanceRecord | undefined): number => Math.min(numberOf(instance, 'boot.autostart.delay') * 1000, DELAY_MS_MAX);

/**
 * Groups the instances that start in parallel: same priority, sorted by name. An instance with `boot.autostart.delay` ends its batch.
 * The next batch waits for all starts, and then for that delay.
 */
export function startBatches(instances: readonly InstanceRecord[]): InstanceRecord[][] {
  const batches: InstanceRecord[][] = [];
  for (const instance of instances.toSorted((a, b) => priority(b) - priority(a) || (a.name < b.name ? -1 : 1))) {
    const last = batches.at(-1)?.at(-1);
    if (last === undefined || priority(last) !== priority(instance) || delayMs(last) > 0) batches.push([]);
    batches.at(-1)?.push(instance);
  }
  return batches;
}

/** Batches that run one after the other. */
class Sequence {
  private readonly ends: { readonly priority: number; readonly ended: Promise<unknown> }[] = [];
  private onDelay = (): void => undefined;
  /** Resolves when the first batch begins its delay. */
  readonly delayed = new Promise<void>((resolve) => (this.onDelay = resolve));

  /** @param gate What a batch waits for, besides the one before it. */
  constructor(batches: readonly Batch[], gate: (priority: number) => Promise<unknown>) {
    for (const batch of batches) {
      const ended = Promise.resolve(this.ends.at(-1)?.ended)
        .then(() => gate(batch.priority))
        .then(() => batch.run(this.onDelay));
      this.ends.push({ priority: batch.priority, ended });
    }
  }

  /** Resolves when the batches with a higher priority have ended. */
  async above(limit: number): Promise<void> {
    await this.ends.findLast((one) => one.priority > limit)?.ended;
  }
}

/**
 * The order in which this member's instances start and stop with the host. The projects without restrictions share one order. Each
 * restricted project has its own, which waits for the higher priorities of the shared one, and delays no other project's start.
 */
@Injectable()
export class BootOrder {
  private stacks: StartConditions | undefined;
  /** The starts that wait for a dependency, by instance. */
  private readonly postponed = new Map<number, Promise<void>>();

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(WorkScheduler) private readonly scheduler: WorkScheduler,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Log private readonly log: Log,
  ) {}

  register(stacks: StartConditions): void {
    this.stacks = stacks;
  }

  instances(): InstanceRecord[] {
    return this.store.readNow((view) => listInstancesOfMember(view, this.thisMember.id));
  }

  /** The same in slices, so each is of the state of its own time. */
  async readInstances(): Promise<InstanceRecord[]> {
    const { id } = this.thisMember;
    const read = new SlicedRead(this.store);
    const instances = await read.collect(
      read.now((view) => idsByName(view, id)),
      listInstancesByIds,
      LIGHT_SLICE,
    );
    return instances.filter(({ nodeId }) => nodeId === id);
  }

  /** Does not wait for what follows a delay in a restricted project: the server is ready without it. @param start Must not throw. */
  start(instances: readonly InstanceRecord[], stopping: AbortSignal, start: Work): Promise<void> {
    const run = async (batch: readonly InstanceRecord[], onDelay: () => void): Promise<void> => {
      // A container that uses the network of a different one needs that one to run.
      const isSharing = ({ expandedConfig }: InstanceRecord): boolean => networkOwnerOf(expandedConfig) !== undefined;
      for (const group of [batch.filter((one) => !isSharing(one)), batch.filter(isSharing)])
        await Promise.all(group.map((one) => this.startOrPostpone(one, stopping, start)));
      const ms = delayMs(batch.at(-1));
      if (ms <= 0) return;
      onDelay();
      await clock.sleep(ms, stopping).catch(() => undefined);
    };
    return this.inOrder(instances, 0, (own) =>
      startBatches(own).map((batch) => ({ priority: priority(batch[0]), run: (onDelay) => run(batch, onDelay) })),
    );
  }

  /** A service that waits for a health check holds up only those that depend on it. */
  private async startOrPostpone(instance: InstanceRecord, stopping: AbortSignal, start: Work): Promise<void> {
    const { id, name, project } = instance;
    const startAnyway = (error: unknown): [] => {
      this.log.warn({ err: error, instance: name, project }, 'could not check the dependencies of an instance');
      return [];
    };
    const conditions = await this.conditionsToAwait(id).catch(startAnyway);
    const owner = this.postponedOwnerOf(instance);
    if (conditions.length === 0 && owner === undefined) return this.scheduler.run('autostart', { owner: project }, () => start(instance));
    if (this.runtime.isRunning(id)) return;
    this.runtime.awaitingOthers.add(id);
    const waits = conditions.map(async (one) => {
      await this.postponed.get(one.id);
      await one.untilMet(stopping).catch(startAnyway);
    });
    const startIfHere = async (): Promise<void> => {
      if (!this.runtime.awaitingOthers.delete(id)) return;
      const current = this.store.readNow((view) => findInstanceById(view, id));
      if (current?.nodeId === this.thisMember.id && !this.thisMember.isEvacuated) await start(current);
    };
    const started = Promise.all([...waits, owner ?? Promise.resolve()])
      .then(() => (stopping.aborted ? undefined : this.scheduler.run('autostart', { owner: project }, startIfHere)))
      .catch((error: unknown) => this.log.error({ err: error, instance: name, project }, 'could not start instances automatically'))
      .finally(() => this.postponed.delete(id));
    this.postponed.set(id, started);
  }

  /** @returns None if all are met. */
  private async conditionsToAwait(id: number): Promise<StartCondition[]> {
    const conditions = this.stacks?.conditionsOf(id) ?? [];
    const pending = await Promise.all(conditions.map(async (one) => this.postponed.has(one.id) || one.isPending()));
    return pending.includes(true) ? conditions : [];
  }

  /** The start of the container whose network it uses, which may belong to a different stack. */
  private postponedOwnerOf({ project, expandedConfig }: InstanceRecord): Promise<void> | undefined {
    const name = networkOwnerOf(expandedConfig);
    const owner = name === undefined ? undefined : this.instances().find((one) => one.project === project && one.name === name);
    return owner && this.postponed.get(owner.id);
  }

  /** @param stop Must not throw. */
  stop(instances: readonly InstanceRecord[], stop: Work): Promise<void> {
    return this.inOrder(instances, TENANT_STOPS_MS, (own) =>
      [...new Set(own.map(stopPriority))]
        .sort((a, b) => b - a)
        .map((level) => ({ priority: level, run: () => Promise.all(own.filter((one) => stopPriority(one) === level).map(stop)) })),
    );
  }

  /** @param patienceMs For how long the shared order waits for the higher priorities of restricted projects. */
  private async inOrder(
    instances: readonly InstanceRecord[],
    patienceMs: number,
    batchesOf: (instances: readonly InstanceRecord[]) => Batch[],
  ): Promise<void> {
    const restricted = new Set(this.store.readNow(listProjects).flatMap(({ name, config }) => (isRestrictedProject(config) ? [name] : [])));
    let leftMs = patienceMs;
    const shared: Sequence = new Sequence(batchesOf(instances.filter(({ project }) => !restricted.has(project))), async (level) => {
      const beganMs = performance.now();
      if (leftMs > 0) await within(leftMs, Promise.all(tenants.map((tenant) => tenant.above(level))));
      leftMs -= performance.now() - beganMs;
    });
    const tenants = [...restricted].map(
      (name) => new Sequence(batchesOf(instances.filter(({ project }) => project === name)), (level) => shared.above(level)),
    );
    await Promise.all([shared.above(-Infinity), ...tenants.map((tenant) => Promise.race([tenant.above(-Infinity), tenant.delayed]))]);
  }
}
