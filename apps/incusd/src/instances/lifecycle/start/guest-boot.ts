import { Inject, Injectable } from '@nestjs/common';
import { Fault, messageOf } from '@incus/base/fault.js';
import { FIRST_VM_HARDWARE, VM_HARDWARE_KEY } from '@incus/api/instances/vm-hardware.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { InstanceHandle } from '@incus/drivers/instance/driver.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import type { Caller } from '../../../core/access/caller.js';
import { clock } from '../../../core/clock.js';
import { LocalStoreOf } from '../../../core/store.port.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { StartupSnapshots } from '../../core/startup-snapshots.port.js';
import { SavedMemory } from '../../guest/saved-state.js';
import { ClusterCpus } from '../../placement/cluster-cpus.service.js';

export interface BootOptions {
  /** Resumes from the saved state. */
  readonly isStateful?: boolean;
  /** Replaces the boot, for a VM that arrives by live migration. */
  readonly arrive?: (spec: InstanceSpec) => Promise<InstanceHandle>;
}

export const isBoot = ({ isStateful, arrive }: BootOptions): boolean => isStateful !== true && arrive === undefined;

/** Launches a guest through its driver: by a boot, from its saved state, or from a live migration. */
@Injectable()
export class GuestBoot {
  constructor(
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SavedMemory) private readonly memory: SavedMemory,
    @Inject(ClusterCpus) private readonly cpus: ClusterCpus,
    @StartupSnapshots private readonly snapshots: StartupSnapshots,
    @LocalStoreOf private readonly local: LocalStore,
  ) {}

  /** When this resolves, the instance counts as running. */
  async boot(
    caller: Caller | undefined,
    instance: InstanceRecord,
    spec: InstanceSpec,
    signal: AbortSignal,
    { isStateful = false, arrive }: BootOptions,
  ): Promise<InstanceHandle> {
    const driver = this.runtime.driver(instance.type);
    // During an update, a snapshot would pair the new files with the old row.
    if (arrive === undefined && !this.runtime.trials.has(instance.id)) await this.snapshots.beforeStart(caller, instance, signal);
    if (!isStateful) await this.memory.drop(instance, spec);
    await this.runtime.untilGated(instance.id);
    const started =
      arrive?.(spec) ??
      (isStateful ? this.memory.start(instance, spec, signal) : driver.start(await this.withHardware(instance, spec), signal));
    const handle = await started.catch(async (error: unknown) => {
      // After a refusal, the driver's log is that of an earlier start.
      if (error instanceof Fault && error.kind !== 'internal') throw error;
      const reason = await driver.lastFailure(spec).catch((cause: unknown) => `its log cannot be read: ${messageOf(cause)}`);
      const message = messageOf(error);
      throw new Fault('internal', message.includes(reason) ? message : `${message}: ${reason}`, {}, { cause: error });
    });
    this.runtime.started(instance.id, handle, clock.nowMs(), spec);
    return handle;
  }

  /** A VM gets the hardware of this release once the patch has marked the VMs whose devices would move. */
  private async withHardware(instance: InstanceRecord, spec: InstanceSpec): Promise<InstanceSpec> {
    if (spec.type !== 'virtual-machine') return spec;
    const isPatched = !this.local.pendingPatches().includes('x_vm_hardware');
    const isForeign = (spec.config[VM_HARDWARE_KEY] || FIRST_VM_HARDWARE) !== FIRST_VM_HARDWARE;
    return isPatched || isForeign ? this.cpus.withModel(instance, spec) : { ...spec, bootsAsFirstRelease: true };
  }
}
