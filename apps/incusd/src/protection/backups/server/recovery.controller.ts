import { Controller, Delete, Get, Inject, Post, Put } from '@nestjs/common';
import type { BackupRecoveryPost, RecoveryItemPut, RecoveryPlanPost } from '@incus/api/storage/backup-recovery.js';
import { BackupRecoveryPostSchema, RecoveryItemPutSchema, RecoveryPlanPostSchema } from '@incus/api/storage/backup-recovery.schema.js';
import type { Caller } from '../../../core/access/caller.js';
import { type AnswerTo, Serves } from '../../../core/http/internal-route.js';
import { accepted, type Reply, sync } from '../../../core/http/reply.js';
import { CallerOf, Json, PathName } from '../../../core/http/request.js';
import { MemberSettings } from './member-settings.js';
import { RecoveryService } from './recovery.service.js';
import { RecoveryStager } from './recovery-stager.js';

/** `/1.0/x-backup-recovery`, for administrators only. */
@Controller()
export class RecoveryController {
  constructor(
    @Inject(RecoveryStager) private readonly stager: RecoveryStager,
    @Inject(RecoveryService) private readonly recovery: RecoveryService,
    @Inject(MemberSettings) private readonly members: MemberSettings,
  ) {}

  /** Answers 404 unless the database is restored, and the recovery has not ended. */
  @Get('1.0/x-backup-recovery')
  async get(): Promise<Reply> {
    await this.recovery.requireBegun();
    return sync();
  }

  @Post('1.0/x-backup-recovery')
  async begin(@CallerOf caller: Caller, @Json(BackupRecoveryPostSchema) post: BackupRecoveryPost): Promise<Reply> {
    return accepted(await this.stager.begin(caller, post));
  }

  @Post('1.0/x-backup-recovery/plan')
  async plan(@CallerOf caller: Caller, @Json(RecoveryPlanPostSchema) post: RecoveryPlanPost): Promise<Reply> {
    return sync(await this.recovery.plan(caller, post));
  }

  @Put('1.0/x-backup-recovery/items/:id')
  async report(@PathName('id') id: string, @Json(RecoveryItemPutSchema) put: RecoveryItemPut): Promise<Reply> {
    await this.recovery.report(/^\d{1,15}$/.test(id) ? Number(id) : 0, put.state);
    return sync();
  }

  @Delete('1.0/x-backup-recovery')
  async end(): Promise<Reply> {
    await this.recovery.end();
    return sync();
  }

  @Serves('ownSettings')
  async ownSettings(): Promise<AnswerTo<'ownSettings'>> {
    return sync(await this.members.own());
  }
}
