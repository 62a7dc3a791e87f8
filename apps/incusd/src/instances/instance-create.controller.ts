import { Controller, Inject, Post } from '@nestjs/common';
import { RouteConfig } from '@nestjs/platform-fastify';
import type { FastifyRequest } from 'fastify';
import { decode } from '@incus/api/values/decode.js';
import { InstancesPostSchema } from '@incus/api/instances/instance.schema.js';
import type { Caller } from '../core/access/caller.js';
import { readJson } from '../core/http/body.js';
import { accepted, type Reply } from '../core/http/reply.js';
import { CallerOf, HttpRequest, QueryOf } from '../core/http/request.js';
import { GuestImportService } from './imports/guest-import.service.js';
import { bodyOf, importOptionsOf } from './imports/import-request.js';
import { CopyRequests } from './migration/copy/copy-requests.js';
import { InstanceCreateService } from './create/instance-create.service.js';
import { InstancePlacement } from './placement/instance-placement.service.js';
import { RunsService } from './runs/runs.service.js';

/** Every way to get a new instance: from an image, a copy, a migration, a backup or a different hypervisor. */
@Controller('1.0/instances')
export class InstanceCreateController {
  constructor(
    @Inject(InstanceCreateService) private readonly creation: InstanceCreateService,
    @Inject(InstancePlacement) private readonly placement: InstancePlacement,
    @Inject(CopyRequests) private readonly copying: CopyRequests,
    @Inject(GuestImportService) private readonly imports: GuestImportService,
    @Inject(RunsService) private readonly runs: RunsService,
  ) {}

  /** Also takes backups, which are streams: so the body is read here. */
  @Post()
  @RouteConfig({ body: 'stream' })
  async create(@CallerOf caller: Caller, @HttpRequest request: FastifyRequest, @QueryOf query: URLSearchParams): Promise<Reply> {
    const target = query.get('target') ?? '';
    if (request.headers['content-type'] === 'application/octet-stream')
      return accepted(await this.imports.receive(caller, bodyOf(request), importOptionsOf(request)));
    const asked = decode(InstancesPostSchema, await readJson(request));
    if (asked.x_run) this.runs.check(asked);
    return this.placement.place(caller, asked, target, (post) => {
      if (post.x_run) return this.runs.begin(caller, post, post.x_run);
      const isCopy = post.source.type === 'copy' || post.source.type === 'migration';
      return isCopy ? this.copying.begin(caller, post) : this.creation.create(caller, post);
    });
  }
}
