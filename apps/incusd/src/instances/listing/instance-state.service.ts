import { Inject, Injectable } from '@nestjs/common';
import { ZERO_TIME } from '@incus/api/values/envelope.js';
import type { InstanceState, InstanceStateDisk } from '@incus/api/instances/instance-state.js';
import { parseByteSize } from '@incus/api/values/units.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { Log } from '../../log.js';
import { NicAttachments } from '../../networks/nics/nic-attachments.service.js';
import { rootDisk } from '../core/device-selectors.js';
import { withLeasedAddresses } from '../devices/nic/leased-addresses.js';
import { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { HealthMonitor } from '../health-checks/health-monitor.js';
import { GuestProblems } from '../guest/guest-problems.js';

const NO_MEMORY = { usage: 0, usage_peak: 0, total: 0, swap_usage: 0, swap_usage_peak: 0 };

/** `GET /1.0/instances/{name}/state`. */
@Injectable()
export class InstanceStateService {
  constructor(
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @Inject(NicAttachments) private readonly networks: NicAttachments,
    @Inject(GuestProblems) private readonly problems: GuestProblems,
    @Inject(HealthMonitor) private readonly health: HealthMonitor,
    @Log private readonly log: Log,
  ) {}

  async state(instance: InstanceRecord): Promise<InstanceState> {
    const state = await this.measure(instance, await this.disk(instance));
    const [problem, health] = [this.problems.textOf(instance.id), this.health.of(instance.id)];
    return { ...state, ...(problem !== undefined && { x_problem: problem }), ...(health !== undefined && { x_health: health }) };
  }

  /** Does not ask the pool, which may start a program. */
  withoutDisk(instance: InstanceRecord): Promise<InstanceState> {
    return this.measure(instance, {});
  }

  private async measure(instance: InstanceRecord, disk: InstanceState['disk']): Promise<InstanceState> {
    const { status, code } = this.runtime.status(instance);
    const handle = this.runtime.handle(instance.id);
    const startedAtMs = this.runtime.startedAtMs(instance.id);
    const idle = {
      memory: NO_MEMORY,
      network: {},
      pid: 0,
      processes: 0,
      cpu: { usage: 0, allocated_time: 0 },
      started_at: ZERO_TIME,
      os_info: null,
    };
    if (handle === undefined) return { status, status_code: code, disk, ...idle };
    try {
      const live = await this.runtime.driver(instance.type).state(this.specs.known(instance), handle);
      const started = startedAtMs === undefined ? live.started_at : new Date(startedAtMs).toISOString();
      return {
        status,
        status_code: code,
        disk,
        memory: live.memory,
        network: Object.fromEntries(Object.entries(await this.addressed(instance, live.network)).sort(([a], [b]) => (a < b ? -1 : 1))),
        pid: live.pid,
        processes: live.processes,
        cpu: live.cpu,
        started_at: started,
        os_info: live.os_info,
      };
    } catch (error) {
      // The guest may have ended during the query. One instance must not fail the whole list.
      if (this.runtime.isRunning(instance.id))
        this.log.warn({ err: error, instance: instance.name }, 'could not read the state of an instance');
      return { status, status_code: code, disk, ...idle };
    }
  }

  /** A VM reports its addresses only through its agent. Until the agent runs, the networks' leases provide some of them. */
  private async addressed(instance: InstanceRecord, found: InstanceState['network']): Promise<NonNullable<InstanceState['network']>> {
    const network = found ?? {};
    const isTold = Object.values(network).some(({ addresses }) => addresses.length > 0);
    if (INSTANCE_TYPES[instance.type].sharesKernel || isTold) return network;
    return withLeasedAddresses(this.networks, instance, network);
  }

  private async disk(instance: InstanceRecord): Promise<Record<string, InstanceStateDisk>> {
    const [name, device] = rootDisk(instance.expandedDevices);
    // Best effort: the state of an instance is shown also while its pool is unavailable, which has a warning of its own.
    const usage = await this.volumes.usageBytes(this.specs.volumeOf(instance)).catch(() => undefined);
    return usage === undefined ? {} : { [name]: { usage, total: parseByteSize(device['size'] ?? '') } };
  }
}
