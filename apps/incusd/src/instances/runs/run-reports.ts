import { Inject, Injectable } from '@nestjs/common';
import { within } from '@incus/base/within.js';
import type { RunMessage, RunReport } from '@incus/api/instances/instance-run.js';
import { isApplication } from '@incus/api/instances/oci-config.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { canMeasure } from '@incus/drivers/instance/capabilities/measuring.js';
import { Log } from '../../core/log.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { applicationProcess } from '../exec/application-exec.js';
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
    @Log private readonly log: Log,
  ) {}

  watch(held: HeldInstance): RunWatch {
    let ready: InstanceRecord | undefined;
    let interrupted = false;
    const stopWatching = this.power.onStop((id) => void (interrupted ||= id === ready?.id));
    return {
      begin: (instance) => {
        ready = instance;
        return this.messageOf(instance);
      },
      end: async () => {
        stopWatching();
        const expired = held.hasExpired();
        return { expired, interrupted, oom_kills: ready === undefined ? 0 : await this.oomKills(ready) };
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

  private async oomKills(instance: InstanceRecord): Promise<number> {
    const driver = this.runtime.driver(instance.type);
    const handle = this.runtime.handle(instance.id);
    if (handle === undefined || !canMeasure(driver)) return 0;
    try {
      const figures = await within(MEASURE_MS, driver.measure([{ spec: this.specs.known(instance), handle, filesystems: [] }]));
      return figures?.get(instance.id)?.oomKills ?? 0;
    } catch (err) {
      this.log.warn({ err, instance: instance.name }, 'could not count the memory kills of a run');
      return 0;
    }
  }
}
