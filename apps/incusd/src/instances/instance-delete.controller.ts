import { Controller, Delete, Inject } from '@nestjs/common';
import { isTrue } from '@incus/api/values/go-text.js';
import type { Caller } from '../core/access/caller.js';
import { accepted, type Reply } from '../core/http/reply.js';
import { CallerOf, PathName, QueryOf } from '../core/http/request.js';
import { OperationsService } from '../core/operations/operations.service.js';
import { resourcesOf } from './core/instance-resources.js';
import { InstancesService } from './listing/instances.service.js';
import { ForcedDeletes } from './update/forced-deletes.js';
import { InstanceDeleteService } from './update/instance-delete.service.js';

@Controller('1.0/instances')
export class InstanceDeleteController {
  constructor(
    @Inject(InstancesService) private readonly instances: InstancesService,
    @Inject(InstanceDeleteService) private readonly deletes: InstanceDeleteService,
    @Inject(ForcedDeletes) private readonly forced: ForcedDeletes,
    @Inject(OperationsService) private readonly operations: OperationsService,
  ) {}

  @Delete(':name')
  async remove(@CallerOf caller: Caller, @PathName('name') name: string, @QueryOf query: URLSearchParams): Promise<Reply> {
    const record = await this.instances.record(caller, name);
    const isForced = isTrue(query.get('x-force') ?? '');
    if (isForced) this.forced.check(caller, record);
    else this.deletes.check(record);
    const operation = this.operations.begin(caller, {
      description: 'Deleting instance',
      project: record.project,
      resources: resourcesOf(record),
      run: () => (isForced ? this.forced : this.deletes).remove(caller, record),
    });
    return accepted(operation);
  }
}
