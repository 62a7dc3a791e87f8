import { Controller, Inject, Post } from '@nestjs/common';
import type { InstanceStatePut } from '@incus/api/instances/instance-state.js';
import { InstanceStatePutSchema } from '@incus/api/instances/instance-state.schema.js';
import type { ChangeEffect, ChangePlan } from '@incus/api/server/change-plan.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { cannotSave } from '@incus/drivers/instance/capabilities/process-saving.js';
import type { Caller } from '../../core/access/caller.js';
import { ChangeRunner } from '../../core/changes/change-runner.js';
import { effect } from '../../core/changes/participant.js';
import { type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, Json, PathName } from '../../core/http/request.js';
import { refuseProtectedStart } from '../core/security-keys.js';
import { InstancesService } from '../listing/instances.service.js';
import { MemoryObstacles } from '../placement/memory-obstacles.js';
import { actionOf } from './power-actions.js';
import { PowerOperations } from './power-operations.service.js';

/** Says what a start or stop would do. It is below `state`, so that it needs the same right as the action. */
@Controller('1.0/instances')
export class PowerPlanController {
  constructor(
    @Inject(InstancesService) private readonly instances: InstancesService,
    @Inject(PowerOperations) private readonly power: PowerOperations,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(MemoryObstacles) private readonly obstacles: MemoryObstacles,
  ) {}

  @Post(':name/state/x-plan')
  async dryRun(
    @CallerOf caller: Caller,
    @PathName('name') name: string,
    @Json(InstanceStatePutSchema) put: InstanceStatePut,
  ): Promise<Reply> {
    const instance = await this.instances.record(caller, name);
    this.power.check(instance, put);
    const isSaved = put.stateful && actionOf(put) === 'stop' && instance.type === 'container';
    const obstacle = isSaved ? await this.obstacles.of(instance) : undefined;
    if (obstacle !== undefined) throw cannotSave(obstacle);
    const plan: ChangePlan = { effects: this.effects(caller, instance, put) };
    return sync(plan);
  }

  private effects(caller: Caller, instance: InstanceRecord, put: InstanceStatePut): ChangeEffect[] {
    const { name } = instance;
    const stop = effect('stop', 'instance', name, put.force ? 'as in a power cut: what it has not written is lost' : '');
    switch (actionOf(put)) {
      case 'start':
        refuseProtectedStart(instance);
        if (put.stateful) return [effect('start', 'instance', name, 'from its saved state')];
        return [...(instance.stateful ? [effect('delete', 'saved state', name)] : []), effect('start', 'instance', name)];
      case 'restart':
        refuseProtectedStart(instance);
        return [stop, effect('start', 'instance', name)];
      case 'stop':
        return [
          put.stateful ? effect('stop', 'instance', name, 'after saving its memory') : stop,
          ...(instance.ephemeral ? this.deletion(caller, instance) : []),
        ];
      case 'freeze':
        return [effect('pause', 'instance', name)];
      case 'unfreeze':
        return [effect('resume', 'instance', name)];
    }
  }

  private deletion(caller: Caller, instance: InstanceRecord): ChangeEffect[] {
    return [
      effect('delete', 'instance', instance.name, 'with its root disk, because it is ephemeral'),
      ...this.changes.effectsOf({ kind: 'instance', action: 'delete', object: instance, caller }),
    ];
  }
}
