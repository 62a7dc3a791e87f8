import { Global, Module } from '@nestjs/common';
import { InstanceAcls } from '../networks/acls/instance-acls.port.js';
import { NetworkNics } from '../networks/nic-attachments.port.js';
import { InstanceAclsReconciler } from './update/instance-acls.reconciler.js';
import { InstancesModule } from './instances.module.js';
import { InstanceNetworkNics } from './devices/nic/network-nics.js';
import { AttachedDisks } from '../storage/attached-disks.port.js';
import { DiskSizes } from './guest/disk-sizes.js';

/** What networks and storage ask of instances. They name it by ports, because instances are built on them. */
@Global()
@Module({
  imports: [InstancesModule],
  providers: [
    { provide: AttachedDisks.token, useExisting: DiskSizes },
    { provide: InstanceAcls.token, useExisting: InstanceAclsReconciler },
    { provide: NetworkNics.token, useClass: InstanceNetworkNics },
  ],
  exports: [AttachedDisks.token, InstanceAcls.token, NetworkNics.token],
})
export class InstancePortsModule {}
