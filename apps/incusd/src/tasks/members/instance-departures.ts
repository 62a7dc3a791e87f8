import { Inject, Injectable } from '@nestjs/common';
import { pinOf } from '@incus/api/server/stack.js';
import { quote } from '@incus/api/values/go-text.js';
import { shellCommand } from '@incus/base/shell-command.js';
import { clearOrigin, instancesAwayFrom } from '@incus/db/repositories/cluster/evacuation-origins.repository.js';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import { instanceBackups } from '@incus/db/repositories/storage/exports.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { type InstancePlan, memoryLoss } from '@incus/scheduler/evacuation.js';
import { isOfRun } from '@incus/api/instances/lifetime.js';
import { EvacuationService } from '../../cluster/evacuation/evacuation.service.js';
import { MovableInstances } from '../../cluster/evacuation/movable-instances.js';
import { asRetiring } from '../../cluster/evacuation/retirement-mode.js';
import { writeEach } from '../../core/batched-writes.js';
import type { SlicedRead } from '../../core/sliced-read.js';
import { StoreOf } from '../../core/store.port.js';
import { joined, projectFlag, shown, type Task, type TaskStep } from '../core/task.js';
import type { Retirement } from './retirement.js';

function lineOf({ instance, steps }: InstancePlan): string[] {
  const move = steps.find((step) => step.kind === 'move');
  if (move === undefined) return [];
  const loss = memoryLoss(instance, move.to);
  const stop = loss === undefined ? ', with a short pause' : `, with a short restart${instance.keepsMemory === true ? `: ${loss}` : ''}`;
  const manner = move.isLive === true ? ' while it runs' : instance.isRunning ? stop : '';
  return [`Move instance ${shown(instance)} to member ${quote(move.to)}${manner}`];
}

function obstaclesOf(view: View, { instance: movable, isStranded, reason }: InstancePlan): string[] {
  const instance = findInstanceById(view, movable.id);
  // The evacuation waits for the end of a run.
  if (instance === undefined || isOfRun(instance.config)) return [];
  const subject = `Instance ${shown(instance)}`;
  const pin = instance.expandedConfig['cluster.evacuate']?.endsWith('migrate') === true ? undefined : pinOf(instance.expandedDevices);
  const allow = shellCommand('incus', 'config', 'set', instance.name, 'cluster.evacuate=migrate', ...projectFlag(instance.project));
  return [
    ...(pin === undefined
      ? []
      : [`${subject} uses ${quote(pin)} of this server, which no move takes along. Once the other servers have it too, run: ${allow}`]),
    ...(isStranded === true ? [`${subject} cannot move: ${reason}`] : []),
    ...(movable.isRunning && movable.isStartProtected
      ? [`${subject} would not start again. Unset its security.protection.start, or stop it`]
      : []),
    ...(instanceBackups.list(view, instance.id).length > 0
      ? [`${subject} has exports that only this server has. Download and delete them`]
      : []),
  ];
}

/** Moves the instances of a retiring member, by an evacuation that leaves none behind. */
@Injectable()
export class InstanceDepartures {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(MovableInstances) private readonly movable: MovableInstances,
    @Inject(EvacuationService) private readonly evacuation: EvacuationService,
  ) {}

  async plan(read: SlicedRead, { node, heirs }: Retirement): Promise<Task> {
    const found = await this.movable.of(node);
    const candidates = found.candidates.map((one) => ({
      ...one,
      groups: heirs.find(({ name }) => name === one.name)?.groups ?? one.groups,
    }));
    const instances = found.instances.map(asRetiring);
    const isResumed = node.state !== 'created';
    const { plans } = await this.movable.plan({ member: node.name, instances, candidates, mode: 'auto', isResumed });
    const step: TaskStep = {
      lines: [...(node.state === 'evacuated' ? [] : [`Place no more instances on member ${quote(node.name)}`]), ...plans.flatMap(lineOf)],
      make: (run) => this.evacuation.retire(run.caller, run.operation),
    };
    return joined([
      { steps: node.state === 'evacuated' && plans.length === 0 ? [] : [step] },
      { obstacles: (await read.map(plans, obstaclesOf)).flat() },
    ]);
  }

  /** Last, because until then `incus cluster restore` brings the instances back. It has no line in the plan. */
  lastSteps({ node }: Retirement): TaskStep[] {
    const away = (): number[] => this.store.readNow((view) => instancesAwayFrom(view, node.id));
    const make = (): Promise<void> => writeEach(this.store, away(), (tx, id) => clearOrigin(tx, id, node.id));
    return away().length === 0 ? [] : [{ lines: [], make }];
  }
}
