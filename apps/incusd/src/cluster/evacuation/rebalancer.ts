import { Inject, Injectable } from '@nestjs/common';
import { expiryAfter } from '@incus/api/values/expiry.js';
import { cpuCount, parseCpuLimit, parseMemoryLimit } from '@incus/api/instances/instance-limits.js';
import { ServerConfigValues } from '@incus/api/server/server-config.js';
import { findInstanceById, patchInstanceConfig } from '@incus/db/repositories/instances/instances.repository.js';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type LoadedMember, planRebalance, type WeighedInstance } from '@incus/scheduler/rebalance.js';
import { isFromFuture } from '@incus/base/clock.js';
import { clock } from '../../core/clock.js';
import { layoutOf } from '../../instances/core/placement-rules.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { StoreOf } from '../../core/store.port.js';
import { MemberLoads } from './member-loads.js';
import { MovableInstances } from './movable-instances.js';
import { PlanRunner } from './plan-runner.js';

const LAST_MOVE_KEY = 'volatile.rebalance.last_move';

/** Moves running VMs from the busiest member to members with less load. */
@Injectable()
export class Rebalancer {
  /** When instances could not move, in seconds: others get their turn before they are tried again. */
  private readonly failedS = new Map<number, number>();

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(MovableInstances) private readonly instances: MovableInstances,
    @Inject(PlanRunner) private readonly runner: PlanRunner,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(MemberLoads) private readonly loads: MemberLoads,
  ) {}

  /** One look at the cluster, and the moves that follow from it. */
  async rebalance(): Promise<void> {
    const nodes = this.loads.serving();
    const members = await Promise.all(nodes.map((node) => this.loads.of(node)));
    const found = await Promise.all(nodes.map((node) => this.instances.of(node)));
    const instances = await this.instances.withCpuRefusals(found.flatMap((one) => one.instances));
    const planning = planRebalance({
      members,
      candidates: found[0]?.candidates ?? [],
      instances: instances.flatMap((instance) => this.weigh(instance, members)),
      thresholdPercent: this.setting('cluster.rebalance.threshold'),
      batch: this.setting('cluster.rebalance.batch'),
      layout: this.store.readNow((view) => layoutOf(view)),
    });
    const plans = await this.instances.decide('rebalance', planning);
    if (plans.length === 0) return;
    const operation = this.operations.begin(undefined, {
      description: 'Rebalancing cluster',
      project: '',
      run: async (running, signal) => {
        const progress = (text: string): void => running.updateMetadata({ rebalance_progress: text });
        const arrived = ({ id }: { readonly id: number }): Promise<void> => this.recordMove(id);
        const stayed = async ({ id }: { readonly id: number }): Promise<void> => void this.failedS.set(id, this.nowS());
        await this.runner.run(undefined, plans, { progress, finished: () => undefined, arrived, stayed }, signal);
      },
    });
    await operation.done;
  }

  /** Nothing for one that has moved a short time ago. */
  private weigh(instance: WeighedInstance['instance'], members: readonly LoadedMember[]): WeighedInstance[] {
    const { config, expandedConfig } = this.store.readNow((view) => findInstanceById(view, instance.id)) ?? {};
    if (!instance.canMoveLive || config === undefined || expandedConfig === undefined) return [];
    const lastMoveS = Math.max(Number(config[LAST_MOVE_KEY] ?? '0'), this.failedS.get(instance.id) ?? 0);
    const restsUntil =
      lastMoveS === 0 || isFromFuture(lastMoveS * 1000, clock.nowMs())
        ? undefined
        : expiryAfter(new Date(lastMoveS * 1000), this.values().text('cluster.rebalance.cooldown'));
    if (restsUntil !== undefined && restsUntil.getTime() > clock.nowMs()) return [];
    const memoryTotal = members.find(({ name }) => name === instance.location)?.memoryTotal ?? 0;
    const memoryBytes = parseMemoryLimit(expandedConfig['limits.memory'] || '1GiB', memoryTotal) ?? 0;
    return [{ instance, memoryBytes, cpus: cpuCount(parseCpuLimit(expandedConfig['limits.cpu'])) ?? 1 }];
  }

  private recordMove(id: number): Promise<void> {
    const now = String(this.nowS());
    return this.store.transaction(async (tx) => patchInstanceConfig(tx, id, { [LAST_MOVE_KEY]: now }));
  }

  private nowS(): number {
    return Math.floor(clock.nowMs() / 1000);
  }

  private setting(key: 'cluster.rebalance.threshold' | 'cluster.rebalance.batch'): number {
    return this.values().int(key);
  }

  private values(): ServerConfigValues {
    return globalConfigNow(this.store);
  }
}
