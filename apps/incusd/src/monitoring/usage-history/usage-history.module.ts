import { Module } from '@nestjs/common';
import { Settings } from '../../core/config/settings.js';
import { InstancesModule } from '../../instances/instances.module.js';
import { StorageModule } from '../../storage/storage.module.js';
import { InstanceGlances } from './instance-glances.service.js';
import { InstanceSampler } from './instance-sampler.js';
import { OwnGlances } from './own-glances.js';
import { RootDiskUsage } from './root-disk-usage.js';
import { ServerSampler } from './server-sampler.js';
import { UsageHistoryController } from './usage-history.controller.js';
import { UsageHistoryService } from './usage-history.service.js';
import { UsageRecorder } from './usage-recorder.js';
import { UsageStore, UsageStoreOf } from './usage-store.js';
import { UsageSweeper } from './usage-sweeper.js';
import { type TrustedClock, TrustedClockOf } from '../../core/member/trusted-clock.js';

/** `/1.0/x-usage` and `/1.0/x-instance-glances`. */
@Module({
  imports: [InstancesModule, StorageModule],
  controllers: [UsageHistoryController],
  providers: [
    {
      provide: UsageStoreOf.token,
      inject: [Settings.token, TrustedClockOf.token],
      useFactory: ({ paths }: Settings, clock: TrustedClock) => new UsageStore(paths.databases, () => clock.jumpMs() === 0),
    },
    InstanceGlances,
    InstanceSampler,
    OwnGlances,
    RootDiskUsage,
    ServerSampler,
    UsageHistoryService,
    UsageRecorder,
    UsageSweeper,
  ],
})
export class UsageHistoryModule {}
