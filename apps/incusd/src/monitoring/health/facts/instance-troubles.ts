import { Inject, Injectable } from '@nestjs/common';
import { listInstancesByIds } from '@incus/db/repositories/instances/instances.repository.js';
import { remembered } from '@incus/db/store/remembered.js';
import type { Store } from '@incus/db/store/store.js';
import { crashedIds, startedIds } from '@incus/db/repositories/instances/member-instances.js';
import { EXIT_STATUS_KEY } from '@incus/api/instances/restart-policy.js';
import { InstanceRuntime } from '../../../instances/core/instance-runtime.js';
import { HealthMonitor } from '../../../instances/health-checks/health-monitor.js';
import { wantsAutostart } from '../../../instances/startup/instance-autostart.js';
import { type Lifecycle, LifecycleOf } from '../../../core/lifecycle.js';
import type { InstanceTrouble, MemberFacts, WorkloadFacts } from '../../../core/member/member-facts.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import { hasRestrictedMounts } from './former-mounts.js';

/** Finds the instances of this member that should run and do not, or that are unhealthy. */
@Injectable()
export class InstanceTroubles {
  private readonly started = remembered((view) => startedIds(view, this.thisMember.id));
  private readonly crashed = remembered((view) => crashedIds(view, this.thisMember.id));

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @LifecycleOf private readonly lifecycle: Lifecycle,
    @Inject(HealthMonitor) private readonly health: HealthMonitor,
  ) {}

  unhealthy(): WorkloadFacts['unhealthy'] {
    const found = this.health.all().filter(({ health }) => health.status === 'unhealthy');
    return found.map(({ project, name, health }) => ({ project, name, reason: health.last_check?.message ?? '' }));
  }

  unproven(): number[] {
    return this.started(this.store).filter((id) => !this.runtime.isRunning(id) || this.health.of(id)?.status === 'starting');
  }

  toRestart(): MemberFacts['toRestart'] {
    const ids = this.runtime.allDrivers.flatMap((driver) => driver.withFormerMounts?.() ?? []);
    const instances = this.store.readNow((view) => listInstancesByIds(view, ids));
    return instances.filter(hasRestrictedMounts).map(({ project, name }) => ({ project, name }));
  }

  read(): InstanceTrouble[] {
    const { lifecycle, runtime } = this;
    const isSettled = lifecycle.phase === 'ready' && !lifecycle.instancesAreStarting && !this.thisMember.isEvacuated;
    const wanted = new Set([...this.started(this.store), ...this.crashed(this.store)]);
    const ids = [...wanted].filter((id) => runtime.isFailing(id) || !runtime.isRunning(id));
    const suspects = this.store.readNow((view) => listInstancesByIds(view, ids));
    return suspects.flatMap((record): InstanceTrouble[] => {
      const { id, project, name } = record;
      if (runtime.isFailing(id)) return [{ project, name, state: 'failing' }];
      const exitStatus = Number(record.config[EXIT_STATUS_KEY] ?? 0);
      if (exitStatus > 0) return [{ project, name, state: 'stopped', exitStatus }];
      // Writing backup.yaml starts nothing, and must not make the finding flicker.
      const isBusy = runtime.isBusy(id) && runtime.activity(id) !== 'describe';
      const isDown = isSettled && wantsAutostart(record) && !runtime.isRunning(id) && !isBusy;
      return isDown ? [{ project, name, state: 'stopped' }] : [];
    });
  }
}
