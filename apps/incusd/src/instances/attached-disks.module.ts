import { Global, Module } from '@nestjs/common';
import { InstancesModule } from './instances.module.js';
import { AttachedDisks } from '../storage/attached-disks.port.js';
import { DiskSizes } from './guest/disk-sizes.js';

/** Lets storage ask running VMs to follow the size of a volume. It is global because storage cannot import instances. */
@Global()
@Module({
  imports: [InstancesModule],
  providers: [{ provide: AttachedDisks.token, useExisting: DiskSizes }],
  exports: [AttachedDisks.token],
})
export class AttachedDisksModule {}
