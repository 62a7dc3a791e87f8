import { Controller, Get } from '@nestjs/common';
import type { FloatingAddress } from '@incus/api/networks/mesh-state.js';
import { findNodeById } from '@incus/db/repositories/cluster/nodes.repository.js';
import { listHolders } from '@incus/db/repositories/networks/floating-holders.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { type Reply, sync } from '../../core/http/reply.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';

/** `/1.0/x-floating-addresses`, for administrators only: it has the addresses of all projects. */
@Controller('1.0/x-floating-addresses')
export class FloatingController {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  @Get()
  async list(): Promise<Reply> {
    return sync(await this.store.read((view) => this.held(view)));
  }

  private held(view: View): FloatingAddress[] {
    return listHolders(view).map(({ address, nodeId, link }) => ({
      address,
      member: this.thisMember.isClustered ? (findNodeById(view, nodeId)?.name ?? '') : '',
      interface: link,
    }));
  }
}
