import { Readable } from 'node:stream';
import { Controller, Delete, Get, Inject, Patch, Post, Put } from '@nestjs/common';
import { RouteConfig } from '@nestjs/platform-fastify';
import type { FastifyRequest } from 'fastify';
import type { StorageBucket, StorageBucketPut } from '@incus/api/storage/storage-bucket.js';
import { StorageBucketPutPatchSchema, StorageBucketPutSchema, StorageBucketsPostSchema } from '@incus/api/storage/storage-bucket.schema.js';
import { decode } from '@incus/api/values/decode.js';
import { type Caller, DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { readJson } from '../../core/http/body.js';
import { listReply } from '../../core/http/list.js';
import { mergePatch } from '../../core/http/patch.js';
import { accepted, checkIfMatch, created, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName } from '../../core/http/request.js';
import { BucketImportService } from './exports/bucket-import.service.js';
import { BucketOfPath } from './core/bucket-of-path.js';
import { bucketAddress, type NamedBucket } from './core/bucket-names.js';
import { StorageBucketsService } from './storage-buckets.service.js';

const etagOf = ({ name, description, config }: StorageBucket): unknown => [name, description, config];

function urlOf(pool: string, { project, name, location }: StorageBucket): string {
  const url = link(project, ...bucketAddress({ pool, name }));
  return location === '' || location === 'none' ? url : `${url}${url.includes('?') ? '&' : '?'}target=${encodeURIComponent(location)}`;
}

@Controller('1.0/storage-pools/:pool/buckets')
export class StorageBucketsController {
  constructor(
    @Inject(StorageBucketsService) private readonly buckets: StorageBucketsService,
    @Inject(BucketImportService) private readonly imports: BucketImportService,
  ) {}

  @Get()
  async list(@CallerOf caller: Caller, @ListQueryOf query: ListQuery, @PathName('pool') pool: string): Promise<Reply> {
    return listReply(await this.buckets.list(caller, pool, query.recursion > 1), query, (bucket) => urlOf(pool, bucket));
  }

  /** The same address takes backups, told apart by their type. */
  @Post()
  @RouteConfig({ body: 'stream' })
  async create(@CallerOf caller: Caller, @HttpRequest request: FastifyRequest, @PathName('pool') pool: string): Promise<Reply> {
    if (request.headers['content-type'] === 'application/octet-stream') {
      const body = (request.body as Readable | undefined) ?? Readable.from([]);
      return accepted(await this.imports.begin(caller, { pool, name: String(request.headers['x-incus-name'] ?? '') }, body));
    }
    const post = decode(StorageBucketsPostSchema, await readJson(request));
    const key = await this.buckets.create(caller, pool, post);
    return created(link(DEFAULT_PROJECT, ...bucketAddress({ pool, name: post.name })), key);
  }

  @Get(':bucket')
  async get(@CallerOf caller: Caller, @ListQueryOf query: ListQuery, @BucketOfPath named: NamedBucket): Promise<Reply> {
    const bucket = await this.buckets.get(caller, named, query.recursion > 0);
    return sync(bucket, etagOf(bucket));
  }

  @Put(':bucket')
  async put(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @BucketOfPath named: NamedBucket,
    @Json(StorageBucketPutSchema) put: StorageBucketPut,
  ): Promise<Reply> {
    await this.buckets.update(caller, named, (current) => {
      checkIfMatch(request, etagOf(current));
      return put;
    });
    return sync();
  }

  @Patch(':bucket')
  async patch(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @BucketOfPath named: NamedBucket,
    @Json(StorageBucketPutPatchSchema) patch: Partial<StorageBucketPut>,
  ): Promise<Reply> {
    await this.buckets.update(caller, named, (current) => {
      checkIfMatch(request, etagOf(current));
      return mergePatch({ config: current.config, description: current.description }, patch);
    });
    return sync();
  }

  @Delete(':bucket')
  async remove(@CallerOf caller: Caller, @BucketOfPath named: NamedBucket): Promise<Reply> {
    await this.buckets.remove(caller, named);
    return sync();
  }
}
