import { Inject, Injectable } from '@nestjs/common';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { failure, ok, type Outcome, type Probes } from '@incus/drivers/host/checks/host-check.js';
import { savesProcesses } from '@incus/drivers/instance/capabilities/process-saving.js';
import { keepsMemory } from '../../core/keeps-memory.js';
import { type InstanceDrivers, InstanceDriversOf } from '../../instances/drivers/instance-drivers.port.js';
import { IdMaps } from '../../instances/id-maps/id-maps.js';

export const CRIU_CHECK = 'criu';

/** Whether this host can save the memory of containers. Only a trial with a real container can tell, which takes seconds. */
@Injectable()
export class CriuProbe {
  private last: { readonly obstacle: string | undefined } | undefined;

  constructor(
    @InstanceDriversOf private readonly drivers: InstanceDrivers,
    @Inject(IdMaps) private readonly idMaps: IdMaps,
  ) {}

  /** @param instances Those of this member. @param withTrial Without it the last result counts, and there is no check before the first. */
  probes(instances: readonly InstanceRecord[], withTrial: boolean): Probes {
    const driver = [...this.drivers.values()].find(savesProcesses);
    if (driver === undefined || (!withTrial && this.last === undefined)) return {};
    return {
      [CRIU_CHECK]: async () => {
        if (withTrial) this.last = { obstacle: await driver.hostStateObstacle(this.idMaps.of('container', {})) };
        return judge(this.last?.obstacle, instances.some(keepsMemory));
      },
    };
  }
}

function judge(obstacle: string | undefined, isNeeded: boolean): Outcome {
  if (obstacle === undefined) return ok('CRIU has saved and restored a container');
  if (!isNeeded) return ok(`Not needed until a container has migration.stateful: ${obstacle}`);
  const [cause, advice = 'Unset migration.stateful of these containers, or move them'] = obstacle.split(/\. (?=Install )/);
  return failure(`Containers with migration.stateful cannot keep their memory: ${cause}`, advice);
}
