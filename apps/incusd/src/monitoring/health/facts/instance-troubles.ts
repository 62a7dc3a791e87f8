import { Inject, Injectable } from '@nestjs/common';
import { type InstanceRecord, listInstancesByIds } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { EXIT_STATUS_KEY } from '@incus/api/instances/restart-policy.js';
import { InstanceRuntime } from '../../../instances/core/instance-runtime.js';
import { HealthMonitor } from '../../../instances/health-checks/health-monitor.js';
import { wantsAutostart } from '../../../instances/core/starts-at-boot.js';
import { type Lifecycle, LifecycleOf } from '../../../core/lifecycle.js';
import type { InstanceTrouble, MemberFacts, RecentFailure, WorkloadFacts } from '../../../core/member/member-facts.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import { DerivedFacts } from '../../../core/member/own-instances/derived-facts.js';
import { OwnInstances } from '../../../core/member/own-instances/own-instances.js';
import { clock } from '../../../core/clock.js';
import { type FailedEnd, failedEndOf } from '../../../instances/ends/failed-ends.js';
import { needsAttention } from './recent-failures.js';

/** An instance that was started, or that has ended with an error. */
interface Wanted extends Pick<InstanceRecord, 'project' | 'name'> {
  readonly wasStarted: boolean;
  readonly exitStatus: number;
  readonly startsByItself: boolean;
  readonly failure: FailedEnd | undefined;
}

function wantedOf(view: View, record: InstanceRecord): Wanted | undefined {
  const { project, name, config } = record;
  const wasStarted = config['volatile.last_state.power'] === 'RUNNING';
  const exitStatus = Number(config[EXIT_STATUS_KEY] ?? 0);
  const failure = failedEndOf(view, record);
  if (!wasStarted && exitStatus === 0 && failure === undefined) return undefined;
  return { project, name, wasStarted, exitStatus, failure, startsByItself: wasStarted && wantsAutostart(record) };
}

const byName = (a: Wanted, b: Wanted): number => ((a.project === b.project ? a.name < b.name : a.project < b.project) ? -1 : 1);

/** Finds the instances of this member that should run and do not, or that are unhealthy. */
@Injectable()
export class InstanceTroubles {
  private readonly wanted: DerivedFacts<Wanted>;

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @LifecycleOf private readonly lifecycle: Lifecycle,
    @Inject(HealthMonitor) private readonly health: HealthMonitor,
    @Inject(OwnInstances) private readonly instances: OwnInstances,
  ) {
    this.wanted = new DerivedFacts(instances, 'wanted state', wantedOf);
  }

  unhealthy(): WorkloadFacts['unhealthy'] {
    const found = this.health.all().filter(({ health }) => health.status === 'unhealthy');
    return found.map(({ project, name, health }) => ({ project, name, reason: health.last_check?.message ?? '' }));
  }

  unread(): WorkloadFacts['unread'] {
    return this.instances.unread();
  }

  async unproven(): Promise<number[]> {
    const started = [...(await this.wanted.read())].flatMap(([id, { wasStarted }]) => (wasStarted ? id : []));
    return started.filter((id) => !this.runtime.isRunning(id) || this.health.of(id)?.status === 'starting');
  }

  toRestart(): MemberFacts['toRestart'] {
    const ids = this.runtime.allDrivers.flatMap((driver) => driver.withoutConfinementRecord?.() ?? []);
    const instances = this.store.readNow((view) => listInstancesByIds(view, ids));
    return instances.map(({ project, name }) => ({ project, name }));
  }

  async recentFailures(): Promise<RecentFailure[]> {
    return [...(await this.wanted.read())].flatMap(([id, { failure, exitStatus }]) =>
      failure !== undefined && exitStatus === 0 && needsAttention(failure, this.runtime.isRunning(id), clock.nowMs()) ? [failure] : [],
    );
  }

  async read(): Promise<InstanceTrouble[]> {
    const wanted = await this.wanted.read();
    const { lifecycle, runtime } = this;
    const isSettled = lifecycle.phase === 'ready' && !lifecycle.instancesAreStarting && !this.thisMember.isEvacuated;
    const suspects = [...wanted].filter(([id]) => runtime.isFailing(id) || !runtime.isRunning(id));
    return suspects
      .sort(([, a], [, b]) => byName(a, b))
      .flatMap(([id, { project, name, exitStatus, startsByItself, failure }]): InstanceTrouble[] => {
        const stopped = { project, name, state: 'stopped', ...(failure && { failure }) } as const;
        if (runtime.isFailing(id)) return [{ project, name, state: 'failing' }];
        if (exitStatus > 0) return [{ ...stopped, exitStatus }];
        // Writing backup.yaml starts nothing, and must not make the finding flicker.
        const isBusy = runtime.isBusy(id) && runtime.activity(id) !== 'describe';
        const isDown = isSettled && startsByItself && !runtime.isRunning(id) && !isBusy;
        return isDown ? [stopped] : [];
      });
  }
}
