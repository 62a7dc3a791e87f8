import { Controller, Delete, Get, Inject, Patch, Post, Put } from '@nestjs/common';
import { RouteConfig } from '@nestjs/platform-fastify';
import type { FastifyRequest } from 'fastify';
import { Readable } from 'node:stream';
import { invalid } from '@incus/base/fault.js';
import { decode } from '@incus/api/values/decode.js';
import {
  type InstancePost,
  type InstancePut,
  type InstanceRebuildPost,
  type InstancesPut,
  type InstanceTypeName,
  isInstanceTypeName,
} from '@incus/api/instances/instance.js';
import {
  InstancePostSchema,
  InstancePutPatchSchema,
  InstancePutSchema,
  InstanceRebuildPostSchema,
  InstancesPostSchema,
  InstancesPutSchema,
} from '@incus/api/instances/instance.schema.js';
import type { InstanceRecord } from '@incus/db/repositories/instances.repository.js';
import { type Caller, link } from '../access/caller.js';
import { readJson } from '../http/body.js';
import { filtered, listReply } from '../http/list.js';
import { mergePatch } from '../http/patch.js';
import { accepted, acceptedElsewhere, checkIfMatch, type Reply, sync, syncText } from '../http/reply.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName, QueryOf, refuseProjectOfAll } from '../http/request.js';
import { OperationsService } from '../operations/operations.service.js';
import { BackupImportService } from './backups/backup-import.service.js';
import { InstanceDeleteService } from './update/instance-delete.service.js';
import { InstanceUpdateService } from './update/instance-update.service.js';
import { putOf } from './update/edited-instance.js';
import { InstanceCopyService } from './migration/copy/instance-copy.service.js';
import { InstanceCreateService } from './create/instance-create.service.js';
import { InstancePlacement } from './placement/instance-placement.service.js';
import { PowerOperations } from './lifecycle/power-operations.service.js';
import { InstancePostService } from './migration/instance-post.service.js';
import { MemberCopies } from './migration/copy/member-copies.service.js';
import { MigrationSinkService } from './migration/server/migration-sink.service.js';
import { etagOf, InstancesService } from './listing/instances.service.js';
import { InstanceRebuildService } from './rebuild/instance-rebuild.service.js';
import { SnapshotRestoreService } from './snapshots/snapshot-restore.service.js';

@Controller('1.0/instances')
export class InstancesController {
  constructor(
    @Inject(InstancesService) private readonly instances: InstancesService,
    @Inject(InstanceCreateService) private readonly creation: InstanceCreateService,
    @Inject(InstancePlacement) private readonly placement: InstancePlacement,
    @Inject(InstanceCopyService) private readonly copying: InstanceCopyService,
    @Inject(InstanceUpdateService) private readonly updates: InstanceUpdateService,
    @Inject(InstanceDeleteService) private readonly deletes: InstanceDeleteService,
    @Inject(PowerOperations) private readonly power: PowerOperations,
    @Inject(SnapshotRestoreService) private readonly restoring: SnapshotRestoreService,
    @Inject(MemberCopies) private readonly memberCopies: MemberCopies,
    @Inject(InstanceRebuildService) private readonly rebuilds: InstanceRebuildService,
    @Inject(MigrationSinkService) private readonly sinks: MigrationSinkService,
    @Inject(InstancePostService) private readonly posts: InstancePostService,
    @Inject(BackupImportService) private readonly imports: BackupImportService,
    @Inject(OperationsService) private readonly operations: OperationsService,
  ) {}

  @Get()
  async list(@CallerOf caller: Caller, @ListQueryOf query: ListQuery, @QueryOf all: URLSearchParams): Promise<Reply> {
    refuseProjectOfAll(all);
    const type = typeWanted(all);
    const url = (instance: { readonly project: string; readonly name: string }): string =>
      link(instance.project, 'instances', instance.name);
    if (type === '' && query.recursion === 0 && query.filter === '') return sync(await this.instances.urls(caller));
    if (type === '' && query.recursion === 1 && query.filter === '') return syncText(await this.instances.listText(caller));
    const isWanted = (instance: { readonly type: string }): boolean => type === '' || instance.type === type;
    if (query.recursion < 2) return listReply((await this.instances.list(caller)).filter(isWanted), query, url);
    return sync(filtered((await this.instances.listFull(caller)).filter(isWanted), query.filter));
  }

  /** Also takes backups, which are streams: so the body is read here. */
  @Post()
  @RouteConfig({ body: 'stream' })
  async create(@CallerOf caller: Caller, @HttpRequest request: FastifyRequest, @QueryOf query: URLSearchParams): Promise<Reply> {
    const target = query.get('target') ?? '';
    if (request.headers['content-type'] === 'application/octet-stream') {
      const options = { name: headerText(request, 'x-incus-name'), pool: headerText(request, 'x-incus-pool') };
      return accepted(await this.imports.receive(caller, (request.body as Readable | undefined) ?? Readable.from([]), options));
    }
    const asked = decode(InstancesPostSchema, await readJson(request));
    const { node, post } = await this.placement.choose(caller, asked, target);
    if (node !== undefined) return acceptedElsewhere(await this.placement.forward(caller, node, post));
    if (post.source.type === 'copy')
      return accepted((await this.memberCopies.begin(caller, post)) ?? (await this.copying.copy(caller, post)));
    if (post.source.type === 'migration') return accepted(await this.sinks.begin(caller, post));
    return accepted(await this.creation.create(caller, post));
  }

  @Put()
  async changeAll(@CallerOf caller: Caller, @Json(InstancesPutSchema) put: InstancesPut): Promise<Reply> {
    if (put.state === null) throw invalid("Unknown action: ''");
    return accepted(this.power.changeAll(caller, await this.instances.recordsToChange(caller), put.state));
  }

  @Get(':name')
  async get(@CallerOf caller: Caller, @PathName('name') name: string, @ListQueryOf query: ListQuery): Promise<Reply> {
    const record = await this.instances.record(caller, name);
    return sync(await this.instances.shown(record, query.recursion > 0), etagOf(record));
  }

  @Put(':name')
  async put(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('name') name: string,
    @Json(InstancePutSchema) put: InstancePut,
  ): Promise<Reply> {
    const record = await this.instances.record(caller, name);
    checkIfMatch(request, etagOf(record));
    const snapshot = put.restore ?? '';
    if (snapshot !== '') return this.restore(caller, record, put);
    await this.updates.check(record, put);
    const operation = this.operations.begin(caller, {
      description: 'Updating instance',
      project: record.project,
      resources: this.resources(record),
      // The reply has been sent, so the operation carries the warning.
      run: (running) =>
        this.updates.update({ ...caller, warn: (text) => running.updateMetadata({ x_warning: text }) }, name, (current) => {
          // Again: of several that were accepted at the same time only one is based on what is there.
          checkIfMatch(request, etagOf(current));
          return put;
        }),
    });
    return accepted(operation);
  }

  @Patch(':name')
  async patch(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('name') name: string,
    @Json(InstancePutPatchSchema) patch: Partial<InstancePut>,
  ): Promise<Reply> {
    if ((patch.restore ?? '') !== '') throw invalid("Can't call PATCH in restore mode");
    const change = (current: InstanceRecord): InstancePut => {
      checkIfMatch(request, etagOf(current));
      return mergePatch(putOf(current), patch);
    };
    await this.updates.update(caller, name, change, { announce: 'anonymously' });
    return sync();
  }

  @Post(':name')
  async post(
    @CallerOf caller: Caller,
    @PathName('name') name: string,
    @QueryOf query: URLSearchParams,
    @Json(InstancePostSchema) post: InstancePost,
  ): Promise<Reply> {
    if (name.includes('/')) throw invalid('Invalid instance name');
    const record = await this.instances.record(caller, name);
    return accepted(await this.posts.post(caller, record, post, query.get('target') ?? ''));
  }

  @Post(':name/rebuild')
  async rebuild(
    @CallerOf caller: Caller,
    @PathName('name') name: string,
    @Json(InstanceRebuildPostSchema) post: InstanceRebuildPost,
  ): Promise<Reply> {
    if (name.includes('/')) throw invalid('Invalid instance name');
    const record = await this.instances.record(caller, name);
    return accepted(await this.rebuilds.begin(caller, record, post.source));
  }

  @Delete(':name')
  async remove(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    const record = await this.instances.record(caller, name);
    this.deletes.check(record);
    const operation = this.operations.begin(caller, {
      description: 'Deleting instance',
      project: record.project,
      resources: this.resources(record),
      run: () => this.deletes.remove(caller, record),
    });
    return accepted(operation);
  }

  private restore(
    caller: Caller,
    record: InstanceRecord,
    { restore: name = '', stateful, disk_only: diskOnly = false }: InstancePut,
  ): Reply {
    if (stateful && diskOnly) throw invalid('Use either "stateful" or "disk_only" to restore a snapshot, not both');
    const operation = this.operations.begin(caller, {
      description: 'Restoring snapshot',
      project: record.project,
      resources: this.resources(record),
      run: (_operation, signal) => this.restoring.restore(caller, record.id, { name, stateful, diskOnly }, signal),
    });
    return accepted(operation);
  }

  private resources(record: InstanceRecord): Record<string, string[]> {
    return { instances: [link(record.project, 'instances', record.name)] };
  }
}

/** `instance-type` of a list; also as other fields of the API are written. Empty: all. @throws Fault `invalid` */
function typeWanted(query: URLSearchParams): InstanceTypeName {
  const type = query.get('instance-type') || query.get('instance_type') || '';
  if (!isInstanceTypeName(type)) throw invalid('Invalid instance type');
  return type;
}

/** Empty when the header is not there. */
const headerText = (request: FastifyRequest, name: string): string => String(request.headers[name] ?? '');
