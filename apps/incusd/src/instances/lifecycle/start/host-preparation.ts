import { Inject, Injectable } from '@nestjs/common';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { InstanceVolumes } from '../../../storage/instance-volumes/instance-volumes.port.js';
import { attachedVolumes } from '../../devices/disk/disk-selectors.js';
import { InstanceDevices } from '../../devices/instance-devices.js';
import { DiskSizes } from '../../guest/disk-sizes.js';
import { InstanceTemplates } from '../../guest/instance-templates.js';
import { IdMaps } from '../../id-maps/id-maps.js';
import { SpecBuilder } from '../../spec/spec-builder.js';
import { APPLICATION_KEY } from '@incus/api/instances/oci-config.js';
import { runtimeConfigOfVolume } from '@incus/drivers/image/packing/runtime-config.js';
import { withConfig } from '../../core/with-config.js';
import { withApplication } from '../../oci/application-spec.js';

export interface PreparedStart {
  /** What the driver starts. */
  readonly spec: InstanceSpec;
  /** The value of `volatile.apply_template` after the start. */
  readonly pendingTrigger: string;
}

/** Prepares the root volume and the networks of an instance for its start. */
@Injectable()
export class HostPreparation {
  constructor(
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(IdMaps) private readonly idMaps: IdMaps,
    @Inject(DiskSizes) private readonly sizes: DiskSizes,
    @Inject(InstanceTemplates) private readonly templates: InstanceTemplates,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @Inject(InstanceDevices) private readonly devices: InstanceDevices,
  ) {}

  async prepare(instance: InstanceRecord, leaseEpoch: string): Promise<PreparedStart> {
    await this.volumes.revive(this.specs.volumeOf(instance), attachedVolumes(instance));
    await this.volumes.reach(this.specs.volumeOf(instance));
    await this.sizes.reconcileRoot(instance.id, { overrides: false });
    // The volume decides whether it is an application container: a copy or a backup may lack the key.
    const isContainer = instance.type === 'container';
    const image = isContainer ? await runtimeConfigOfVolume(this.volumes.path(this.specs.volumeOf(instance))) : undefined;
    const marked = isContainer ? withConfig(instance, { [APPLICATION_KEY]: image === undefined ? '' : 'true' }) : instance;
    const spec = await withApplication(await this.specs.complete(marked, leaseEpoch), image);
    // Nothing to undo: an instance keeps its DNS names and addresses while it is stopped.
    await this.devices.confirm(instance);
    await this.devices.attach(instance);
    await this.volumes.setOwner(this.specs.volumeOf(instance), this.idMaps.rootUid(instance.type, instance.expandedConfig));
    const pendingTrigger = await this.templates.applyPending(instance, spec);
    await this.devices.prepare(spec, instance);
    return { spec, pendingTrigger };
  }
}
