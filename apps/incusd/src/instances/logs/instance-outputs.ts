import { Inject, Injectable } from '@nestjs/common';
import type { InstanceOutput } from '@incus/api/instances/instance-output.js';
import { isApplication } from '@incus/api/instances/oci-config.js';
import { quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { hasApplicationRecords, type OutputRange } from '@incus/drivers/instance/capabilities/application-records.js';
import { Log } from '../../core/log.js';
import { aligned, Loop } from '../../core/loop.js';
import { driverRef } from '../core/driver-ref.js';
import { InstanceRuntime } from '../core/instance-runtime.js';

const ROTATION_MS = 10_000;

/** The output logs of application containers. */
@Injectable()
export class InstanceOutputs {
  private readonly loop = new Loop(
    () => this.rotate(),
    (error) => this.log.error({ err: error }, 'could not rotate the output logs of instances'),
  );

  constructor(
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    this.loop.every(aligned(ROTATION_MS));
  }

  stop(): Promise<void> {
    return this.loop.stop();
  }

  /** @throws Fault `invalid` unless it is an application container */
  async read(instance: InstanceRecord, range: OutputRange): Promise<InstanceOutput> {
    if (!isApplication(instance.config))
      throw invalid(
        `Instance ${quote(instance.name)} has no output log: it is not an application container. Use "incus console --show-log"`,
      );
    const driver = this.runtime.driver(instance.type);
    if (!hasApplicationRecords(driver)) return { text: '', cursor: '0' };
    const { text, end, times } = await driver.readOutput(driverRef(instance), range);
    return { text, cursor: String(end), ...(times && { times }) };
  }

  private async rotate(): Promise<void> {
    for (const driver of this.runtime.allDrivers) {
      if (hasApplicationRecords(driver))
        await driver.rotateOutput((instance, error) => this.log.error({ err: error, instance }, 'could not rotate an output log'));
    }
  }
}
