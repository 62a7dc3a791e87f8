import { Inject, Injectable } from '@nestjs/common';
import type { Caller } from '../../core/access/caller.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { refuseProtectedStart } from '../core/security-keys.js';
import { afterRestart } from '../lifecycle/failed-restart.js';
import { InstanceStartService } from '../lifecycle/instance-start.service.js';
import { InstanceStopService, KILL } from '../lifecycle/instance-stop.service.js';
import { type RestorePlan, RestorePlanner, type RestoreRequest } from './restore-planner.js';
import { SnapshotRollback } from './snapshot-rollback.js';
import { faultFrom, invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import type { ChangeEffect } from '@incus/api/server/change-plan.js';
import { reportOutdated } from '../devices/device-rules.js';
import { effect, withRestart } from '../../core/changes/participant.js';
import { reportLostRoutes } from '../core/own-routes.js';
import { routeName, routesExcept, routesOf } from '@incus/api/ingress/route-config.js';
import { policyEffects, reportPolicy } from '../core/policy-rewinds.js';

/** Restores an instance from one of its snapshots. */
@Injectable()
export class SnapshotRestoreService {
  constructor(
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(RestorePlanner) private readonly planner: RestorePlanner,
    @Inject(SnapshotRollback) private readonly rollback: SnapshotRollback,
    @Inject(InstanceStartService) private readonly starts: InstanceStartService,
    @Inject(InstanceStopService) private readonly stops: InstanceStopService,
  ) {}

  /** @throws Fault as the restore would */
  async plan(caller: Caller, instanceId: number, request: RestoreRequest): Promise<ChangeEffect[]> {
    const plan = await this.planner.plan(caller, instanceId, request);
    const isRunning = this.runtime.isRunning(instanceId);
    if (isRunning || request.stateful) requireStartable(plan);
    const outdated = plan.outdated.map(({ name, reason }) => effect('keep', 'device', name, reason.message));
    const policy = policyEffects(plan.instance.name, plan.policy);
    const effects = withRestart(plan.instance, isRunning, [
      ...this.rollback.effects(caller, plan),
      ...policy,
      ...outdated,
      ...routeEffects(plan),
    ]);
    return request.stateful && !isRunning ? [...effects, effect('start', 'instance', plan.instance.name)] : effects;
  }

  /** A running instance is killed first, and is started again even if the restore fails. */
  async restore(caller: Caller, instanceId: number, request: RestoreRequest, signal: AbortSignal): Promise<void> {
    await this.runtime.exclusive(instanceId, 'restore', async () => {
      const plan = await this.planner.plan(caller, instanceId, request);
      const start = (isStateful: boolean): Promise<void> =>
        this.starts.start(caller, this.planner.current(instanceId), signal, { isStateful });
      const wasRunning = this.runtime.isRunning(instanceId);
      if (wasRunning || request.stateful) requireStartable(plan);
      if (wasRunning) await this.stops.interrupt(plan.instance, KILL, { reason: 'restore', caller });
      try {
        await this.rollback.run(caller, plan, signal);
      } catch (error) {
        throw wasRunning ? await afterRestart(error, start(false)) : error;
      }
      reportPolicy(caller, plan.instance.name, plan.policy);
      reportLostRoutes(caller, plan.instance.name, plan.lostRoutes);
      reportOutdated(caller, plan.instance.name, plan.outdated);
      if (!wasRunning && !request.stateful) return;
      await start(request.stateful).catch((error: unknown) => {
        throw faultFrom('The snapshot is restored, but the instance did not start', error);
      });
      if (request.stateful && plan.instance.type === 'container')
        caller.warn?.(
          `Instance ${quote(plan.instance.name)} can repeat random numbers that it has used since the snapshot, such as keys and tokens`,
        );
    });
  }
}

function routeEffects({ instance, restored, lostRoutes }: RestorePlan): ChangeEffect[] {
  const routes = routesOf(restored.config);
  const returning = routesExcept(routes, routesOf(instance.config));
  return [
    ...routes.map((route) => effect(returning.includes(route) ? 'resume' : 'keep', 'route', routeName(route))),
    ...lostRoutes.map(({ name, reason }) => effect('delete', 'route', name, reason)),
  ];
}

function requireStartable({ instance, restored, snapshot, outdated }: RestorePlan): void {
  for (const each of [instance, restored]) refuseProtectedStart(each);
  const device = outdated.find(({ blocksStart }) => blocksStart);
  if (device === undefined) return;
  throw invalid(
    `Instance ${quote(instance.name)} could not start from snapshot ${quote(snapshot.name)}. Stop it and restore without --stateful, or correct device ${quote(device.name)} first: ${device.reason.message}`,
  );
}
