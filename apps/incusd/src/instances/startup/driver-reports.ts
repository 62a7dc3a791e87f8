import { Inject, Injectable } from '@nestjs/common';
import type { DriverEvents } from '@incus/drivers/instance/driver.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { GuestProblems } from '../guest/guest-problems.js';
import { LostDisksService } from '../guest/lost-disks.service.js';
import { GuestEndService } from '../lifecycle/guest-end.service.js';
import { PowerQueue } from '../lifecycle/power-queue.js';
import { StartScriptlet } from '../lifecycle/start-scriptlet.js';

/** Connects the instance drivers to the services that handle their reports. */
@Injectable()
export class DriverReports {
  constructor(
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(GuestEndService) private readonly ends: GuestEndService,
    @Inject(PowerQueue) private readonly queue: PowerQueue,
    @Inject(GuestProblems) private readonly problems: GuestProblems,
    @Inject(LostDisksService) private readonly lostDisks: LostDisksService,
    @Inject(StartScriptlet) private readonly scriptlet: StartScriptlet,
  ) {}

  async open(): Promise<void> {
    const events: DriverEvents = {
      stopped: (instance, target) => this.ends.onStopped(instance.id, target),
      failing: (instance, isFailing) => this.queue.onFailing(instance.id, isFailing),
      problem: (instance, problem) => this.problems.follow(instance.id, problem),
      crashed: (instance, cause, exitStatus) => {
        this.ends.onCrashed(instance.id, { cause, exitStatus });
        this.problems.reportCrash(instance.id, cause);
      },
      diskLost: (instance, loss, concerns) => this.lostDisks.follow(instance.id, loss, concerns),
      atStage: this.scriptlet.atStage,
    };
    for (const driver of this.runtime.allDrivers) await driver.open(events);
  }

  async close(): Promise<void> {
    this.problems.stop();
    for (const driver of this.runtime.allDrivers) await driver.close();
  }
}
