import { Inject, Injectable } from '@nestjs/common';
import type { InstanceState } from '@incus/api/instances/instance-state.js';
import { ZERO_TIME } from '@incus/api/values/envelope.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { Log } from '../../core/log.js';
import { NicAttachments } from '../../networks/nics/nic-attachments.service.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { withLeasedAddresses } from '../devices/nic/leased-addresses.js';
import { SpecBuilder } from '../spec/spec-builder.js';

const NO_MEMORY = { usage: 0, usage_peak: 0, total: 0, swap_usage: 0, swap_usage_peak: 0 };

/** The part of the state of an instance that its driver knows. It does not ask the pool, which may start a program. */
@Injectable()
export class GuestStates {
  constructor(
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(NicAttachments) private readonly networks: NicAttachments,
    @Log private readonly log: Log,
  ) {}

  async of(instance: InstanceRecord, disk: InstanceState['disk'] = {}): Promise<InstanceState> {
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
}
