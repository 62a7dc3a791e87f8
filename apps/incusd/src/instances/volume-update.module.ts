import { Module } from '@nestjs/common';
import { InstancesModule } from './instances.module.js';
import { AttachedDisks } from '../storage/core/attached-disks.port.js';
import { DiskSizes } from './guest/disk-sizes.js';
import { VolumeUpdateService } from '../storage/custom-volumes/volume-update.service.js';
import { VolumeUpdateController } from '../storage/custom-volumes/volume-update.controller.js';
import { StorageModule } from '../storage/storage.module.js';

/** `PUT` and `PATCH` of a volume. They depend on instances, because running VMs follow a new size; the rest of the storage API does not. */
@Module({
  imports: [InstancesModule, StorageModule],
  controllers: [VolumeUpdateController],
  providers: [VolumeUpdateService, { provide: AttachedDisks.token, useExisting: DiskSizes }],
})
export class VolumeUpdateModule {}
