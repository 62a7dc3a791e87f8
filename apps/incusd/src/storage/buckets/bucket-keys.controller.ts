import { Controller, Delete, Get, Inject, Post, Put } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import type { StorageBucketKey, StorageBucketKeyPut, StorageBucketKeysPost } from '@incus/api/storage/storage-bucket.js';
import { StorageBucketKeyPutSchema, StorageBucketKeysPostSchema } from '@incus/api/storage/storage-bucket.schema.js';
import { type Caller, link } from '../../core/access/caller.js';
import { listReply } from '../../core/http/list.js';
import { checkIfMatch, created, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName } from '../../core/http/request.js';
import { BucketKeysService } from './bucket-keys.service.js';
import { bucketAddress, type NamedBucket } from './core/bucket-names.js';
import { BucketOfPath } from './core/bucket-of-path.js';

const etagOf = (key: StorageBucketKey): unknown => [key.name, key.description, key.role, key['access-key'], key['secret-key']];

const urlOf = ({ project }: Caller, bucket: NamedBucket, name: string): string => link(project, ...bucketAddress(bucket), 'keys', name);

@Controller('1.0/storage-pools/:pool/buckets/:bucket/keys')
export class BucketKeysController {
  constructor(@Inject(BucketKeysService) private readonly keys: BucketKeysService) {}

  @Get()
  async list(@CallerOf caller: Caller, @ListQueryOf query: ListQuery, @BucketOfPath bucket: NamedBucket): Promise<Reply> {
    return listReply(await this.keys.list(caller, bucket), query, ({ name }) => urlOf(caller, bucket, name));
  }

  @Post()
  async create(
    @CallerOf caller: Caller,
    @BucketOfPath bucket: NamedBucket,
    @Json(StorageBucketKeysPostSchema) post: StorageBucketKeysPost,
  ): Promise<Reply> {
    const key = await this.keys.create(caller, bucket, post);
    return created(urlOf(caller, bucket, key.name), key);
  }

  @Get(':key')
  async get(@CallerOf caller: Caller, @BucketOfPath bucket: NamedBucket, @PathName('key') name: string): Promise<Reply> {
    const key = await this.keys.get(caller, bucket, name);
    return sync(key, etagOf(key));
  }

  @Put(':key')
  async put(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @BucketOfPath bucket: NamedBucket,
    @PathName('key') name: string,
    @Json(StorageBucketKeyPutSchema) put: StorageBucketKeyPut,
  ): Promise<Reply> {
    await this.keys.update(caller, bucket, name, put, (current) => checkIfMatch(request, etagOf(current)));
    return sync();
  }

  @Delete(':key')
  async remove(@CallerOf caller: Caller, @BucketOfPath bucket: NamedBucket, @PathName('key') name: string): Promise<Reply> {
    await this.keys.remove(caller, bucket, name);
    return sync();
  }
}
