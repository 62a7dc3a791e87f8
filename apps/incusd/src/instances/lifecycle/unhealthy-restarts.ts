import { Inject, Injectable } from '@nestjs/common';
import { isTrue } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { clock } from '../../core/clock.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { resourcesOf } from '../core/instance-resources.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { isStartProtected } from '../core/security-keys.js';
import { HealthMonitor } from '../health-checks/health-monitor.js';
import { InstanceStopService } from './instance-stop.service.js';
import { ownStopMs } from './power-actions.js';
import { PowerQueue } from './power-queue.js';
import { RestartBackOff } from './restart-back-off.js';
import { StartRetries } from './start-retries.js';

/** `healthcheck.restart`. It never queues behind other work: if the instance is busy, the next failed check decides again. */
@Injectable()
export class UnhealthyRestarts {
  private readonly backOff = new RestartBackOff();
  private stopListening = (): void => undefined;

  constructor(
    @Inject(HealthMonitor) private readonly monitor: HealthMonitor,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(PowerQueue) private readonly queue: PowerQueue,
    @Inject(InstanceStopService) private readonly stops: InstanceStopService,
    @Inject(StartRetries) private readonly starts: StartRetries,
    @Inject(OperationsService) private readonly operations: OperationsService,
  ) {}

  start(): void {
    this.stopListening = this.monitor.onResult((instance, _health, isHeld) => {
      if (isHeld || !this.needsRestart(instance) || this.runtime.isBusy(instance.id) || !this.backOff.isDue(instance.id, clock.nowMs()))
        return;
      this.operations.begin(undefined, {
        description: 'Restarting unhealthy instance',
        project: instance.project,
        resources: resourcesOf(instance),
        outlastsDrain: true,
        run: () => this.restart(instance),
      });
    });
  }

  stop(): void {
    this.stopListening();
    this.starts.stop();
  }

  /** A restart would interrupt a backup that reads the disks, and does not cure a VM whose storage has failed. */
  private needsRestart({ id, expandedConfig }: InstanceRecord): boolean {
    if (isStartProtected({ expandedConfig })) return false;
    const isLeftAlone = this.runtime.isFrozen(id) || this.runtime.isFailing(id) || this.runtime.isLockedForNbd(id);
    return !isLeftAlone && isTrue(expandedConfig['healthcheck.restart']) && this.monitor.of(id)?.status === 'unhealthy';
  }

  private restart(given: InstanceRecord): Promise<void> {
    return this.queue.run(given, { activity: 'restart' }, async () => {
      const instance = await this.queue.current(given);
      if (!this.needsRestart(instance)) return;
      const detail = this.monitor.of(instance.id)?.last_check?.message ?? '';
      try {
        await this.stops.interruptWithin(instance, ownStopMs(instance), { reason: 'unhealthy', caller: undefined, detail });
        await this.starts.begin(instance);
      } finally {
        this.backOff.note(instance.id, clock.nowMs());
      }
    });
  }
}
