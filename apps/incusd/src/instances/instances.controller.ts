import { Controller, Get, Inject, Post, Put } from '@nestjs/common';
import { isTrue } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import {
  type InstancePost,
  type InstanceRebuildPost,
  type InstancesPut,
  type InstanceTypeName,
  isInstanceTypeName,
} from '@incus/api/instances/instance.js';
import { InstancePostSchema, InstanceRebuildPostSchema, InstancesPutSchema } from '@incus/api/instances/instance.schema.js';
import { type Caller, link } from '../core/access/caller.js';
import { visibleInstance } from '../core/access/secret-keys.js';
import { filtered, listReply } from '../core/http/list.js';
import { accepted, type Reply, sync, syncText } from '../core/http/reply.js';
import { CallerOf, Json, type ListQuery, ListQueryOf, PathName, QueryOf, refuseProjectOfAll } from '../core/http/request.js';
import { BulkPower } from './lifecycle/bulk-power.js';
import { InstancePostService } from './migration/instance-post.service.js';
import { etagOf, InstancesService } from './listing/instances.service.js';
import { InstanceRebuildService } from './rebuild/instance-rebuild.service.js';

@Controller('1.0/instances')
export class InstancesController {
  constructor(
    @Inject(InstancesService) private readonly instances: InstancesService,
    @Inject(BulkPower) private readonly power: BulkPower,
    @Inject(InstancePostService) private readonly posts: InstancePostService,
    @Inject(InstanceRebuildService) private readonly rebuilds: InstanceRebuildService,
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
    const full = isTrue(all.get('x-count-snapshots') ?? '') ? this.instances.listWithCounts(caller) : this.instances.listFull(caller);
    return sync(filtered((await full).filter(isWanted), query.filter));
  }

  @Put()
  async changeAll(@CallerOf caller: Caller, @Json(InstancesPutSchema) put: InstancesPut): Promise<Reply> {
    if (put.state === null) throw invalid("Unknown action: ''");
    return accepted(this.power.changeAll(caller, await this.instances.recordsToChange(caller), put.state));
  }

  @Get(':name')
  async get(@CallerOf caller: Caller, @PathName('name') name: string, @ListQueryOf query: ListQuery): Promise<Reply> {
    const record = await this.instances.record(caller, name);
    return sync(await this.instances.shown(caller, record, query.recursion > 0), etagOf(visibleInstance(caller, record)));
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
    return accepted(await this.rebuilds.begin(caller, record, post));
  }
}

/** `instance-type` of a list; also as other fields of the API are written. Empty: all. @throws Fault `invalid` */
function typeWanted(query: URLSearchParams): InstanceTypeName {
  const type = query.get('instance-type') || query.get('instance_type') || '';
  if (!isInstanceTypeName(type)) throw invalid('Invalid instance type');
  return type;
}
