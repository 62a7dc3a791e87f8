import { availableParallelism } from 'node:os';
import { Inject, Injectable } from '@nestjs/common';
import { atOnce } from '@incus/base/at-once.js';
import { messageOf } from '@incus/base/fault.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { type InstanceRecord, listInstancesOfMember } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { clock } from '../../clock.js';
import { DriverFactsService } from '../../drivers/driver-facts.service.js';
import { Log } from '../../log.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import { StoreOf } from '../../store.port.js';
import { WarningsService } from '../../warnings/warnings.service.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { isStartProtected } from '../core/security-keys.js';
import { MoveEnds } from '../migration/ends/move-ends.js';
import { MaintenancePower } from '../lifecycle/maintenance-power.service.js';

/** A start mostly waits for other programs. */
const STARTS_AT_ONCE = Math.max(4, 2 * availableParallelism());

/** Starts this member's instances with the daemon, and stops them with the host, in the order of their priorities. */
@Injectable()
export class InstanceAutostart {
  /** The instances whose start with the daemon has failed. */
  private readonly failed = new Set<number>();

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(MaintenancePower) private readonly power: MaintenancePower,
    @Inject(MoveEnds) private readonly moves: MoveEnds,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @Inject(DriverFactsService) private readonly driverFacts: DriverFactsService,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {}

  /** For a host shutdown. Higher `boot.stop.priority` stops first; equal priorities stop in parallel. */
  async stopAll(): Promise<void> {
    // The stop waits for a start that is under way.
    const running = this.own().filter(({ id }) => this.runtime.isRunning(id) || /start$/.test(this.runtime.activity(id) ?? ''));
    const order = [...new Set(running.map(stopPriority))].sort((a, b) => b - a);
    for (const priorityNow of order) {
      const group = running.filter((instance) => stopPriority(instance) === priorityNow);
      const results = await Promise.allSettled(group.map((instance) => this.power.stopForHost(instance)));
      for (const result of results)
        if (result.status === 'rejected') this.log.error({ err: result.reason as unknown }, 'could not stop an instance');
    }
  }

  /**
   * Runs in the background while the daemon already serves requests. Higher `boot.autostart.priority` starts first; equal priorities
   * start in parallel.
   */
  startAll(stopping: AbortSignal): Promise<void> {
    return this.startThose(() => true, stopping);
  }

  /** Repeats the failed starts that needed a pool which was unavailable until now. */
  startWithPool(pool: string, stopping: AbortSignal): Promise<void> {
    const usesPool = ({ expandedDevices }: InstanceRecord): boolean => Object.values(expandedDevices).some((one) => one['pool'] === pool);
    return this.startThose((instance) => usesPool(instance) && this.failed.delete(instance.id), stopping);
  }

  private async startThose(isDue: (instance: InstanceRecord) => boolean, stopping: AbortSignal): Promise<void> {
    if (this.thisMember.isWitness) return;
    if (this.thisMember.isEvacuated) return;
    await this.moves.untilRecovered();
    const waiting = this.own().filter((instance) => !this.runtime.isRunning(instance.id) && wantsAutostart(instance) && isDue(instance));
    for (const batch of startBatches(waiting)) {
      await atOnce(batch, STARTS_AT_ONCE, async (instance) => {
        if (!stopping.aborted) await this.startWithHost(instance, stopping);
      });
      const delayMs = startDelayMs(batch.at(-1));
      if (delayMs > 0) await clock.sleep(delayMs, stopping).catch(() => undefined);
    }
  }

  private async startWithHost(instance: InstanceRecord, stopping: AbortSignal): Promise<void> {
    try {
      await this.power.startAgain(undefined, instance, stopping);
      this.warnings.resolve({ kind: 'autostartFailure', entity: { type: 'instance', id: instance.id } });
    } catch (error) {
      this.failed.add(instance.id);
      this.log.error({ err: error, instance: instance.name, project: instance.project }, 'could not start instances automatically');
      this.warnings.report({ kind: 'autostartFailure', message: messageOf(error), entity: { type: 'instance', id: instance.id } });
    }
  }

  /** Drivers run their programs for this, so the start of the daemon does not wait for it. */
  async warnOfObstacles(): Promise<void> {
    if (this.thisMember.isWitness) return;
    for (const type of Object.keys(INSTANCE_TYPES)) {
      const obstacle = await this.driverFacts.obstacle(type);
      if (obstacle !== undefined) this.warnings.report({ kind: 'instanceTypeNotOperational', message: `${type}: ${obstacle}` });
    }
  }

  private own(): InstanceRecord[] {
    return this.store.readNow((view) => listInstancesOfMember(view, this.thisMember.id));
  }
}

/** True if `boot.autostart` is true, or if it is unset and the instance's last power state is RUNNING. Start protection wins. */
export function wantsAutostart(instance: InstanceRecord): boolean {
  if (isStartProtected(instance)) return false;
  const { expandedConfig: config } = instance;
  const setting = config['boot.autostart'] ?? '';
  return setting === '' ? config['volatile.last_state.power'] === 'RUNNING' : isTrue(setting);
}

const stopPriority = (instance: InstanceRecord): number => Number(instance.expandedConfig['boot.stop.priority'] ?? '0');

const priority = (instance: InstanceRecord): number => Number(instance.expandedConfig['boot.autostart.priority'] ?? '0');

const startDelayMs = (instance: InstanceRecord | undefined): number =>
  Number(instance?.expandedConfig['boot.autostart.delay'] ?? '0') * 1000;

/**
 * Groups the instances that start in parallel: same priority, sorted by name. An instance with `boot.autostart.delay` ends its batch.
 * The next batch waits for all starts, and then for that delay.
 */
export function startBatches(instances: readonly InstanceRecord[]): InstanceRecord[][] {
  const batches: InstanceRecord[][] = [];
  for (const instance of instances.toSorted((a, b) => priority(b) - priority(a) || (a.name < b.name ? -1 : 1))) {
    const last = batches.at(-1)?.at(-1);
    if (last === undefined || priority(last) !== priority(instance) || startDelayMs(last) > 0) batches.push([]);
    batches.at(-1)?.push(instance);
  }
  return batches;
}
