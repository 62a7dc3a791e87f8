import { Controller, Inject, Post } from '@nestjs/common';
import { RouteConfig } from '@nestjs/platform-fastify';
import type { FastifyRequest } from 'fastify';
import type { Caller } from '../../core/access/caller.js';
import { type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, HttpRequest } from '../../core/http/request.js';
import { GuestImportService } from './guest-import.service.js';
import { bodyOf, importOptionsOf } from './import-request.js';

/** It has a route of its own, because an older server would ignore a flag and import a backup. */
@Controller('1.0/x-plans')
export class ImportPlanController {
  constructor(@Inject(GuestImportService) private readonly imports: GuestImportService) {}

  /** Says what the import of a guest from Proxmox, VMware or VirtualBox would do. The body is its file, or the beginning of that. */
  @Post('import')
  @RouteConfig({ body: 'stream' })
  async dryRun(@CallerOf caller: Caller, @HttpRequest request: FastifyRequest): Promise<Reply> {
    return sync(await this.imports.dryRun(caller, bodyOf(request), importOptionsOf(request)));
  }
}
