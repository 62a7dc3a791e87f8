import { Controller, Delete, Get, Inject, Post } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import type { StorageVolumeBackupPost, StorageVolumeBackupsPost } from '@incus/api/storage/storage-volume.js';
import { StorageVolumeBackupPostSchema, StorageVolumeBackupsPostSchema } from '@incus/api/storage/storage-volume.schema.js';
import { type Caller, DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { accepted, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName } from '../../core/http/request.js';
import { fileReply } from '../../core/http/file-reply.js';
import { DirectDownload, wantsDownload } from '../exports/direct-download.js';
import type { NamedVolume } from '../core/volume-names.js';
import { VolumeOfPath } from '../core/volume-of-path.js';
import { VolumeExportsService } from './volume-exports.service.js';

@Controller('1.0/storage-pools/:pool/volumes/:type/:volume/backups')
export class VolumeExportsController {
  constructor(@Inject(VolumeExportsService) private readonly backups: VolumeExportsService) {}

  @Get()
  async list(@CallerOf caller: Caller, @ListQueryOf query: ListQuery, @VolumeOfPath volume: NamedVolume): Promise<Reply> {
    const backups = await this.backups.list(caller, volume);
    if (query.recursion > 0) return sync(backups);
    // Incus omits the project from these links.
    return sync(
      backups.map(({ name }) => link(DEFAULT_PROJECT, 'storage-pools', volume.pool, 'volumes', 'custom', volume.name, 'backups', name)),
    );
  }

  @Post()
  async create(
    @CallerOf caller: Caller,
    @VolumeOfPath volume: NamedVolume,
    @Json(StorageVolumeBackupsPostSchema) post: StorageVolumeBackupsPost,
    @HttpRequest request: FastifyRequest,
  ): Promise<Reply> {
    const download = wantsDownload(request) ? new DirectDownload() : undefined;
    const operation = await this.backups.create(caller, volume, post, download);
    return download?.reply(operation, caller.signal) ?? accepted(operation);
  }

  @Get(':backup')
  async get(@CallerOf caller: Caller, @VolumeOfPath volume: NamedVolume, @PathName('backup') name: string): Promise<Reply> {
    return sync(await this.backups.get(caller, volume, name));
  }

  @Post(':backup')
  async rename(
    @CallerOf caller: Caller,
    @VolumeOfPath volume: NamedVolume,
    @PathName('backup') name: string,
    @Json(StorageVolumeBackupPostSchema) post: StorageVolumeBackupPost,
  ): Promise<Reply> {
    return accepted(await this.backups.rename(caller, volume, name, post));
  }

  @Delete(':backup')
  async remove(@CallerOf caller: Caller, @VolumeOfPath volume: NamedVolume, @PathName('backup') name: string): Promise<Reply> {
    return accepted(await this.backups.remove(caller, volume, name));
  }

  @Get(':backup/export')
  async export(@CallerOf caller: Caller, @VolumeOfPath volume: NamedVolume, @PathName('backup') name: string): Promise<Reply> {
    return fileReply({ path: await this.backups.export(caller, volume, name), fileName: '' }, {});
  }
}
