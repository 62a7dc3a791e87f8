import { Controller, Inject } from '@nestjs/common';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type ThisMember, ThisMemberOf } from '../core/member/this-member.js';
import { type AnswerTo, Serves } from '../core/http/internal-route.js';
import { sync } from '../core/http/reply.js';
import type { RemoteInstance, RequestOf } from '../core/member/internal-calls.js';
import { StoreOf } from '../core/store.port.js';
import { InstanceRuntime } from './core/instance-runtime.js';
import { HealthMonitor } from './health-checks/health-monitor.js';
import { InstanceStateService } from './listing/instance-state.service.js';
import { ProfileRollout } from './update/profile-rollout.service.js';

/** Requests of other members about instances of this one: their states for lists, and changed profiles. */
@Controller()
export class RemoteInstancesController {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(InstanceStateService) private readonly states: InstanceStateService,
    @Inject(HealthMonitor) private readonly health: HealthMonitor,
    @Inject(ProfileRollout) private readonly rollout: ProfileRollout,
  ) {}

  @Serves('followProfile')
  async applyProfile({ profile, ids }: RequestOf<'followProfile'>): Promise<AnswerTo<'followProfile'>> {
    return sync(await this.rollout.applyForPeer(profile, ids));
  }

  @Serves('instances')
  async tell(asked: RequestOf<'instances'>): Promise<AnswerTo<'instances'>> {
    const told: Record<string, RemoteInstance> = {};
    for (const id of asked.ids) {
      const record = asked.with_state ? this.store.readNow((view) => findInstanceById(view, id)) : undefined;
      const state = record?.nodeId === this.thisMember.id ? await this.states.state(record) : null;
      told[id] = { ...this.runtime.status({ id }), ...this.health.briefOf(id), state };
    }
    return sync(told);
  }
}
