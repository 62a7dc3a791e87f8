import { Controller, Delete, Get, Inject, Post } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import type { StorageBucketBackupPost, StorageBucketBackupsPost } from '@incus/api/storage/storage-bucket.js';
import { StorageBucketBackupPostSchema, StorageBucketBackupsPostSchema } from '@incus/api/storage/storage-bucket.schema.js';
import { type Caller, link } from '../../../core/access/caller.js';
import { fileReply } from '../../../core/http/file-reply.js';
import { listReply } from '../../../core/http/list.js';
import { accepted, type Reply, sync } from '../../../core/http/reply.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName } from '../../../core/http/request.js';
import { DirectDownload, wantsDownload } from '../../exports/direct-download.js';
import { bucketAddress, type NamedBucket } from '../core/bucket-names.js';
import { BucketOfPath } from '../core/bucket-of-path.js';
import { BucketExportsService } from './bucket-exports.service.js';

@Controller('1.0/storage-pools/:pool/buckets/:bucket/backups')
export class BucketExportsController {
  constructor(@Inject(BucketExportsService) private readonly backups: BucketExportsService) {}

  @Get()
  async list(@CallerOf caller: Caller, @ListQueryOf query: ListQuery, @BucketOfPath bucket: NamedBucket): Promise<Reply> {
    return listReply(await this.backups.list(caller, bucket), query, ({ name }) =>
      link(caller.project, ...bucketAddress(bucket), 'backups', name),
    );
  }

  @Post()
  async create(
    @CallerOf caller: Caller,
    @BucketOfPath bucket: NamedBucket,
    @Json(StorageBucketBackupsPostSchema) post: StorageBucketBackupsPost,
    @HttpRequest request: FastifyRequest,
  ): Promise<Reply> {
    const download = wantsDownload(request) ? new DirectDownload() : undefined;
    const operation = await this.backups.create(caller, bucket, post, download);
    return download?.reply(operation, caller.signal) ?? accepted(operation);
  }

  @Get(':backup')
  async get(@CallerOf caller: Caller, @BucketOfPath bucket: NamedBucket, @PathName('backup') name: string): Promise<Reply> {
    return sync(await this.backups.get(caller, bucket, name));
  }

  @Post(':backup')
  async rename(
    @CallerOf caller: Caller,
    @BucketOfPath bucket: NamedBucket,
    @PathName('backup') name: string,
    @Json(StorageBucketBackupPostSchema) post: StorageBucketBackupPost,
  ): Promise<Reply> {
    return accepted(await this.backups.rename(caller, bucket, name, post.name));
  }

  @Delete(':backup')
  async remove(@CallerOf caller: Caller, @BucketOfPath bucket: NamedBucket, @PathName('backup') name: string): Promise<Reply> {
    return accepted(await this.backups.remove(caller, bucket, name));
  }

  @Get(':backup/export')
  async export(@CallerOf caller: Caller, @BucketOfPath bucket: NamedBucket, @PathName('backup') name: string): Promise<Reply> {
    return fileReply({ path: await this.backups.export(caller, bucket, name), fileName: '' }, {});
  }
}
