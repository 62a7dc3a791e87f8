import { Module } from '@nestjs/common';
import { AuditWebhook } from './audit-webhook.service.js';
import { AuditController } from './audit.controller.js';

/** The record of who changed what. */
@Module({ controllers: [AuditController], providers: [AuditWebhook] })
export class AuditModule {}
