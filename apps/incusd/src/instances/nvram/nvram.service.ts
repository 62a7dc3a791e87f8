import { Inject, Injectable } from '@nestjs/common';
import { conflict, invalid } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { hasNvram, type Nvram, variableKey } from '@incus/drivers/instance/capabilities/nvram.js';
import type { UefiVariable } from '@incus/drivers/instance/spec/uefi-variable.js';
import type { Caller } from '../../core/access/caller.js';
import { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { InstancesService } from '../listing/instances.service.js';
import { SpecBuilder } from '../spec/spec-builder.js';

/** The UEFI variables of VMs. */
@Injectable()
export class NvramService {
  constructor(
    @Inject(InstancesService) private readonly instances: InstancesService,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
  ) {}

  list(caller: Caller, name: string): Promise<UefiVariable[]> {
    return this.locked(caller, name, (nvram, instance) => nvram.read(this.specs.known(instance), this.runtime.isRunning(instance.id)));
  }

  /** All or nothing. An empty value deletes its variable, as in UEFI. @param edit Changes the variables, which it gets by their keys. */
  change<T>(caller: Caller, name: string, edit: (variables: Map<string, UefiVariable>) => T): Promise<T> {
    return this.locked(caller, name, async (nvram, instance) => {
      this.requireOff(instance);
      const spec = this.specs.known(instance);
      const variables = new Map((await nvram.read(spec, false)).map((variable) => [variableKey(variable), variable]));
      const result = edit(variables);
      const kept = [...variables.values()].filter(({ value }) => value.length > 0);
      await nvram.write(spec, kept);
      return result;
    });
  }

  reset(caller: Caller, name: string): Promise<void> {
    return this.locked(caller, name, (nvram, instance) => {
      this.requireOff(instance);
      return nvram.reset(this.specs.known(instance));
    });
  }

  private requireOff(instance: InstanceRecord): void {
    if (this.runtime.isRunning(instance.id)) throw invalid('UEFI variables cannot be modified on running VMs');
    // The saved state has its own copy of the flash, which QEMU writes back.
    if (instance.stateful)
      throw invalid('UEFI variables cannot be modified while the instance has a saved state. Start it and shut it down');
  }

  private async locked<T>(caller: Caller, name: string, work: (nvram: Nvram, instance: InstanceRecord) => Promise<T>): Promise<T> {
    const { id, type } = await this.instances.record(caller, name);
    const driver = this.runtime.driver(type);
    if (!hasNvram(driver)) throw invalid('NVRAM operations are only supported for virtual machines');
    return this.runtime.exclusiveSoon(id, 'update', async () => {
      const instance = await this.instances.record(caller, name);
      if (instance.id !== id) throw conflict('The instance was replaced during the request; retry');
      if (!this.runtime.isRunning(id)) await this.volumes.reach(this.specs.volumeOf(instance));
      return work(driver.nvram, instance);
    });
  }
}
