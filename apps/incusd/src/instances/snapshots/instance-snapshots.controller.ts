import { Controller, Delete, Get, Inject, Patch, Post, Put } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import { expiryOf } from '@incus/api/values/expiry.js';
import type { InstanceSnapshotPost, InstanceSnapshotPut, InstanceSnapshotsPost } from '@incus/api/instances/instance-snapshot.js';
import {
  InstanceSnapshotPostSchema,
  InstanceSnapshotPutPatchSchema,
  InstanceSnapshotsPostSchema,
} from '@incus/api/instances/instance-snapshot.schema.js';
import type { InstanceSnapshotRecord } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import { refuseSnapshotEdits } from '../../core/http/fixed-fields.js';
import type { Caller } from '../../core/access/caller.js';
import { filteredSlices } from '../../core/http/list.js';
import { streamed } from '../../core/http/streamed-list.js';
import { accepted, checkIfMatch, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName } from '../../core/http/request.js';
import { MigrationSourceService } from '../migration/server/migration-source.service.js';
import { InstanceSnapshotsService } from './instance-snapshots.service.js';
import { etagOfSnapshot } from '../listing/snapshot-render.js';

@Controller('1.0/instances/:instance/snapshots')
export class InstanceSnapshotsController {
  constructor(
    @Inject(InstanceSnapshotsService) private readonly snapshots: InstanceSnapshotsService,
    @Inject(MigrationSourceService) private readonly sources: MigrationSourceService,
  ) {}

  @Get()
  async list(@CallerOf caller: Caller, @PathName('instance') instance: string, @ListQueryOf query: ListQuery): Promise<Reply> {
    if (query.recursion === 0) return sync(await this.snapshots.urls(caller, instance));
    return streamed(filteredSlices(await this.snapshots.list(caller, instance), query.filter));
  }

  @Post()
  async take(
    @CallerOf caller: Caller,
    @PathName('instance') name: string,
    @Json(InstanceSnapshotsPostSchema) post: InstanceSnapshotsPost,
  ): Promise<Reply> {
    return accepted(await this.snapshots.create(caller, name, post));
  }

  @Get(':snapshot')
  async get(@CallerOf caller: Caller, @PathName('instance') instance: string, @PathName('snapshot') name: string): Promise<Reply> {
    const found = await this.snapshots.find(caller, instance, name);
    return sync(await this.snapshots.render(caller, found), etagOfSnapshot(found.snapshot));
  }

  @Put(':snapshot')
  put(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('instance') instance: string,
    @PathName('snapshot') name: string,
    @Json(InstanceSnapshotPutPatchSchema) put: Partial<InstanceSnapshotPut>,
  ): Promise<Reply> {
    return this.update(caller, request, instance, name, put);
  }

  @Patch(':snapshot')
  patch(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('instance') instance: string,
    @PathName('snapshot') name: string,
    @Json(InstanceSnapshotPutPatchSchema) patch: Partial<InstanceSnapshotPut>,
  ): Promise<Reply> {
    return this.update(caller, request, instance, name, patch);
  }

  @Post(':snapshot')
  async rename(
    @CallerOf caller: Caller,
    @PathName('instance') instance: string,
    @PathName('snapshot') name: string,
    @Json(InstanceSnapshotPostSchema) post: InstanceSnapshotPost,
  ): Promise<Reply> {
    const found = await this.snapshots.find(caller, instance, name);
    if (post.migration) {
      const wish = { target: post.target ?? undefined, instanceOnly: true, allowInconsistent: false, live: post.live === true };
      return accepted(await this.sources.begin(caller, found, wish));
    }
    return accepted(this.snapshots.rename(caller, found, post));
  }

  @Delete(':snapshot')
  async remove(@CallerOf caller: Caller, @PathName('instance') instance: string, @PathName('snapshot') name: string): Promise<Reply> {
    return accepted(this.snapshots.remove(caller, await this.snapshots.find(caller, instance, name)));
  }

  /** Only the expiry can be changed, so PUT and PATCH do the same. */
  private async update(
    caller: Caller,
    request: FastifyRequest,
    instance: string,
    name: string,
    put: Partial<InstanceSnapshotPut>,
  ): Promise<Reply> {
    const found = await this.snapshots.find(caller, instance, name);
    const check = (current: InstanceSnapshotRecord): void => checkIfMatch(request, etagOfSnapshot(current));
    check(found.snapshot);
    const shown = await this.snapshots.render(caller, found);
    refuseSnapshotEdits(request.body, shown, ['architecture', 'config', 'description', 'devices', 'profiles']);
    const given = (request.body as { readonly expires_at?: unknown } | null)?.expires_at;
    const { expires_at: expiresAt } = put;
    const expiry = typeof given === 'string' && expiresAt !== undefined ? { expiresAt: expiryOf(expiresAt) } : undefined;
    return accepted(this.snapshots.update(caller, found, expiry, check));
  }
}
