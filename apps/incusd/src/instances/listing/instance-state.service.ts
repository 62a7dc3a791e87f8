import { Inject, Injectable } from '@nestjs/common';
import type { InstanceState, InstanceStateDisk } from '@incus/api/instances/instance-state.js';
import { parseByteSize } from '@incus/api/values/units.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { rootDisk } from '../core/device-selectors.js';
import { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { HealthMonitor } from '../health-checks/health-monitor.js';
import { EndRecorder } from '../ends/end-recorder.js';
import { renderEnd } from '../ends/end-texts.js';
import { GuestProblems } from '../guest/guest-problems.js';
import { disksOf, silenceOf } from '../../core/stalls.js';
import { GuestStates } from './guest-states.js';

/** `GET /1.0/instances/{name}/state`. */
@Injectable()
export class InstanceStateService {
  constructor(
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @Inject(GuestProblems) private readonly problems: GuestProblems,
    @Inject(HealthMonitor) private readonly health: HealthMonitor,
    @Inject(GuestStates) private readonly guests: GuestStates,
    @Inject(EndRecorder) private readonly ends: EndRecorder,
  ) {}

  async state(instance: InstanceRecord): Promise<InstanceState> {
    const state = await this.guests.of(instance, await this.disk(instance));
    const problem = this.problems.textOf(instance.id) ?? silenceOf(disksOf(instance))?.message;
    const health = this.health.of(instance.id);
    const end = this.ends.last(instance.id);
    return {
      ...state,
      ...(problem !== undefined && { x_problem: problem }),
      ...(health !== undefined && { x_health: health }),
      ...(end !== undefined && { x_last_end: renderEnd(end, instance) }),
    };
  }

  private async disk(instance: InstanceRecord): Promise<Record<string, InstanceStateDisk>> {
    const [name, device] = rootDisk(instance.expandedDevices);
    // Best effort: the state of an instance is shown also while its pool is unavailable, which has a warning of its own.
    const usage = await this.volumes.usageBytes(this.specs.volumeOf(instance)).catch(() => undefined);
    return usage === undefined ? {} : { [name]: { usage, total: parseByteSize(device['size'] ?? '') } };
  }
}
