import { Controller, Get } from '@nestjs/common';
import type { InstanceEnds } from '@incus/api/instances/instance-end.js';
import { findDeletion, findEnds } from '@incus/db/repositories/instances/instance-ends.repository.js';
import { findInstance, getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { may } from '../../core/access/authorizer.js';
import type { Caller } from '../../core/access/caller.js';
import { type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, PathName } from '../../core/http/request.js';
import { StoreOf } from '../../core/store.port.js';
import { renderEnd } from './end-texts.js';

function endsOf(view: View, caller: Caller, name: string): InstanceEnds {
  const { project } = caller;
  const instance = findInstance(view, project, name);
  const deletion = instance === undefined ? findDeletion(view, project, name) : undefined;
  const { ends, output } = deletion ?? findEnds(view, getInstance(view, project, name).id);
  const isShown = output !== '' && may(caller, 'can_access_console', { type: 'instance', project, name });
  return { deleted: deletion !== undefined, ends: ends.map((end) => renderEnd(end, instance)), ...(isShown && { output }) };
}

/** Every member answers from the database, also about an instance whose member is offline. */
@Controller('1.0/x-instance-ends')
export class InstanceEndsController {
  constructor(@StoreOf private readonly store: Store) {}

  @Get(':name')
  async get(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    return sync(await this.store.read((view) => endsOf(view, caller, name)));
  }
}
