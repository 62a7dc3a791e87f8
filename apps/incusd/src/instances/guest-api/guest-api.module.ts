import { Module } from '@nestjs/common';
import { ImagesApiModule } from '../images/images-api.module.js';
import { InstancesModule } from '../instances.module.js';
import { GuestApiListener } from './guest-api-listener.js';
import { GuestApiService } from './guest-api.service.js';
import { GuestImages } from './guest-images.js';
import { MachineApi } from './machine-api.js';

/** What programs inside instances may ask their host: `/dev/incus/sock`. */
@Module({
  imports: [ImagesApiModule, InstancesModule],
  providers: [GuestApiListener, GuestApiService, GuestImages, MachineApi],
})
export class GuestApiModule {}
