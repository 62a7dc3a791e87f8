import { Controller, Delete, Get, Inject, Patch, Put } from '@nestjs/common';
import type { WarningPut } from '@incus/api/server/warning.js';
import { WarningPutPatchSchema, WarningPutSchema } from '@incus/api/server/warning.schema.js';
import { type Caller, DEFAULT_PROJECT, link } from '../access/caller.js';
import { listReply } from '../http/list.js';
import { type Reply, sync } from '../http/reply.js';
import { CallerOf, Json, type ListQuery, ListQueryOf, PathName, QueryOf } from '../http/request.js';
import { WarningsService } from './warnings.service.js';

@Controller('1.0/warnings')
export class WarningsController {
  constructor(@Inject(WarningsService) private readonly warnings: WarningsService) {}

  /** Of all projects unless one is named. */
  @Get()
  async list(@ListQueryOf query: ListQuery, @QueryOf params: URLSearchParams): Promise<Reply> {
    const project = params.get('project') ?? '';
    const shown = await this.warnings.list(project === '' ? undefined : project);
    return listReply(shown, query, (warning) => link(DEFAULT_PROJECT, 'warnings', warning.uuid));
  }

  @Get(':uuid')
  async get(@PathName('uuid') uuid: string): Promise<Reply> {
    return sync(await this.warnings.get(uuid));
  }

  @Put(':uuid')
  async put(@CallerOf caller: Caller, @PathName('uuid') uuid: string, @Json(WarningPutSchema) put: WarningPut): Promise<Reply> {
    await this.warnings.setStatus(caller, uuid, put);
    return sync();
  }

  @Patch(':uuid')
  async patch(
    @CallerOf caller: Caller,
    @PathName('uuid') uuid: string,
    @Json(WarningPutPatchSchema) patch: Partial<WarningPut>,
  ): Promise<Reply> {
    if (patch.status !== undefined) return this.put(caller, uuid, { status: patch.status });
    await this.warnings.get(uuid);
    return sync();
  }

  @Delete(':uuid')
  async remove(@CallerOf caller: Caller, @PathName('uuid') uuid: string): Promise<Reply> {
    await this.warnings.remove(caller, uuid);
    return sync();
  }
}
