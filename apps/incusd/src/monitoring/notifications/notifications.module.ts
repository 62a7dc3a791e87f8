import { Module } from '@nestjs/common';
import { HealthModule } from '../health/health.module.js';
import { Deliveries } from './deliveries.js';
import { NotificationSender } from './notification-sender.js';
import { NotificationTargetsController } from './notification-targets.controller.js';
import { NotificationTargetsService } from './notification-targets.service.js';
import { Notifier } from './notifier.js';
import { QuorumAlarm } from './quorum-alarm.js';

@Module({
  imports: [HealthModule],
  controllers: [NotificationTargetsController],
  providers: [Deliveries, NotificationSender, NotificationTargetsService, Notifier, QuorumAlarm],
})
export class NotificationsModule {}
