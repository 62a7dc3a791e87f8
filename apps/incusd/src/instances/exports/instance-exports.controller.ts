import { Controller, Delete, Get, Inject, Post } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import type { InstanceBackupPost, InstanceBackupsPost } from '@incus/api/instances/instance-backup.js';
import { InstanceBackupPostSchema, InstanceBackupsPostSchema } from '@incus/api/instances/instance-backup.schema.js';
import { type Caller, DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { accepted, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName } from '../../core/http/request.js';
import { fileReply } from '../../core/http/file-reply.js';
import { DirectDownload, wantsDownload } from '../../storage/exports/direct-download.js';
import { InstanceExportsService } from './instance-exports.service.js';

@Controller('1.0/instances/:instance/backups')
export class InstanceExportsController {
  constructor(@Inject(InstanceExportsService) private readonly backups: InstanceExportsService) {}

  @Get()
  async list(@CallerOf caller: Caller, @ListQueryOf query: ListQuery, @PathName('instance') instance: string): Promise<Reply> {
    const backups = await this.backups.list(caller, instance);
    // As in Incus, these links have no project.
    return sync(query.recursion > 0 ? backups : backups.map(({ name }) => link(DEFAULT_PROJECT, 'instances', instance, 'backups', name)));
  }

  @Post()
  async create(
    @CallerOf caller: Caller,
    @PathName('instance') instance: string,
    @Json(InstanceBackupsPostSchema) post: InstanceBackupsPost,
    @HttpRequest request: FastifyRequest,
  ): Promise<Reply> {
    const download = wantsDownload(request) ? new DirectDownload() : undefined;
    const operation = await this.backups.create(caller, instance, post, download);
    return download?.reply(operation, caller.signal) ?? accepted(operation);
  }

  @Get(':backup')
  async get(@CallerOf caller: Caller, @PathName('instance') instance: string, @PathName('backup') name: string): Promise<Reply> {
    return sync(await this.backups.get(caller, instance, name));
  }

  @Post(':backup')
  async rename(
    @CallerOf caller: Caller,
    @PathName('instance') instance: string,
    @PathName('backup') name: string,
    @Json(InstanceBackupPostSchema) post: InstanceBackupPost,
  ): Promise<Reply> {
    return accepted(await this.backups.rename(caller, instance, name, post));
  }

  @Delete(':backup')
  async remove(@CallerOf caller: Caller, @PathName('instance') instance: string, @PathName('backup') name: string): Promise<Reply> {
    return accepted(await this.backups.remove(caller, instance, name));
  }

  @Get(':backup/export')
  async export(@CallerOf caller: Caller, @PathName('instance') instance: string, @PathName('backup') name: string): Promise<Reply> {
    return fileReply({ path: await this.backups.export(caller, instance, name), fileName: '' }, {});
  }
}
