import { Controller, Get, Inject } from '@nestjs/common';
import type { Store } from '@incus/db/store/store.js';
import { accessTo } from '../../core/access/access-list.js';
import type { Caller } from '../../core/access/caller.js';
import { TrustStore } from '../../core/access/trust.js';
import { type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, PathName } from '../../core/http/request.js';
import { StoreOf } from '../../core/store.port.js';
import { InstancesService } from '../listing/instances.service.js';

@Controller('1.0/instances/:name/access')
export class InstanceAccessController {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstancesService) private readonly instances: InstancesService,
    @TrustStore private readonly trust: TrustStore,
  ) {}

  @Get()
  async list(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    const { project } = await this.instances.record(caller, name);
    return sync(this.trust.scriptlet.accessTo(project, name) ?? (await this.store.read((view) => accessTo(view, project, name))));
  }
}
