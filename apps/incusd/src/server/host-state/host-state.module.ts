import { Module } from '@nestjs/common';
import { ImagesModule } from '../../instances/images/images.module.js';
import { InstancesModule } from '../../instances/instances.module.js';
import { NetworksModule } from '../../networks/networks.module.js';
import { StorageModule } from '../../storage/storage.module.js';
import { GuestComparison } from './guest-comparison.js';
import { HostComparison } from './host-comparison.js';
import { HostWatch } from './host-watch.js';
import { ImageComparison } from './image-comparison.js';
import { MemberVerification } from './member-verification.js';
import { NetworkComparison } from './network-comparison.js';
import { PoolComparison } from './pool-comparison.js';
import { RecordComparison } from './record-comparison.js';
import { VerificationController } from './verification.controller.js';
import { VerificationService } from './verification.service.js';

@Module({
  imports: [ImagesModule, InstancesModule, NetworksModule, StorageModule],
  controllers: [VerificationController],
  providers: [
    ...[GuestComparison, HostComparison, ImageComparison, NetworkComparison, PoolComparison, RecordComparison],
    ...[HostWatch, MemberVerification, VerificationService],
  ],
  exports: [HostWatch],
})
export class HostStateModule {}
