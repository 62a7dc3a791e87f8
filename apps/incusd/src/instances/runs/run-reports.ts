import { Inject, Injectable } from '@nestjs/common';
import { within } from '@incus/base/within.js';
import type { RunMessage, RunReport } from '@incus/api/instances/instance-run.js';
import { isApplication } from '@incus/api/instances/oci-config.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { canMeasure } from '@incus/drivers/instance/capabilities/measuring.js';
import { Log } from '../../core/log.js';
import { END_REPORT_MS, InstanceRuntime } from '../core/instance-runtime.js';
import { EndRecorder } from '../ends/end-recorder.js';
import { applicationProcess } from '../exec/application-exec.js';
import { PowerMachine } from '../lifecycle/power-machine.js';
import { PowerQueue } from '../lifecycle/power-queue.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import type { HeldInstance } from './run-instances.js';

/** The agent of a VM may not answer. */
const MEASURE_MS = 3_000;

export interface RunWatch {
  /** Call it when the instance is ready. @returns The message for the client. */
  begin(instance: InstanceRecord): Promise<RunMessage>;
  /** Call it once, before the release. It never rejects. */
  end(): Promise<RunReport>;
}

/** Observes from the host what happens to the instance of a run, so that a job cannot forge how it ended. */
@Injectable()
export class RunReports {
  constructor(
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(PowerQueue) private readonly power: PowerQueue,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(EndRecorder) private readonly ends: EndRecorder,
    @Inject(PowerMachine) private readonly machine: PowerMachine,
    @Log private readonly log: Log,
  ) {}

  watch(held: HeldInstance): RunWatch {
    let ready: InstanceRecord | undefined;
    let interrupted = false;
    const stopWatching = this.power.onStop((id) => void (interrupted ||= id === ready?.id));
    let killsAtEnd = 0;
    const stopListening = this.ends.onEnd((id, end) => void (id === ready?.id && (killsAtEnd += end.oom_kills ?? 0)));
    return {
      begin: (instance) => {
        ready = instance;
        return this.messageOf(instance);
      },
      end: async () => {
        stopWatching();
        const expired = held.hasExpired();
        const kills = ready === undefined ? 0 : await this.oomKills(ready);
        stopListening();
        return { expired, interrupted, oom_kills: kills + killsAtEnd };
      },
    };
  }

  private async messageOf(instance: InstanceRecord): Promise<RunMessage> {
    const { name, config, expandedConfig } = instance;
    if (!isApplication(config)) return { name, application: false };
    // An image's user that does not exist is reported by the exec, unless that names a different one.
    const [found] = await Promise.allSettled([
      applicationProcess(this.specs.known(instance), expandedConfig, [], { user: '', entrypoint: false }),
    ]);
    return { name, application: true, ...(found.status === 'fulfilled' && { user: { uid: found.value.uid, gid: found.value.gid } }) };
  }

  /** Of a guest that runs. For one that is ending, it waits until that end is recorded. */
  private async oomKills(instance: InstanceRecord): Promise<number> {
    const kills = await this.measuredKills(instance);
    if (kills === undefined && (await this.runtime.untilStopped(instance.id, END_REPORT_MS)))
      await within(MEASURE_MS, this.machine.untilCleanedUp(instance.id));
    return kills ?? 0;
  }

  /** Undefined if the guest is gone. */
  private async measuredKills(instance: InstanceRecord): Promise<number | undefined> {
    const driver = this.runtime.driver(instance.type);
    const handle = this.runtime.handle(instance.id);
    if (!canMeasure(driver)) return 0;
    if (handle === undefined) return undefined;
    try {
      const figures = await within(MEASURE_MS, driver.measure([{ spec: this.specs.known(instance), handle, filesystems: [] }]));
      return figures?.get(instance.id)?.oomKills;
    } catch (err) {
      this.log.warn({ err, instance: instance.name }, 'could not count the memory kills of a run');
      return 0;
    }
  }
}
