import { Inject, Injectable } from '@nestjs/common';
import type { Resources } from '@incus/api/host/resources.js';
import { type NodeRecord, nodesNow } from '@incus/db/repositories/cluster/nodes.repository.js';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';
import type { Store } from '@incus/db/store/store.js';
import type { LoadedMember } from '@incus/scheduler/rebalance.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { ResourcesService } from '../../server/resources.service.js';
import { StoreOf } from '../../core/store.port.js';

/** Asks members for their use of CPU and memory. */
@Injectable()
export class MemberLoads {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(ResourcesService) private readonly resources: ResourcesService,
  ) {}

  /** The members that can give and take instances now. */
  serving(): NodeRecord[] {
    return nodesNow(this.store).filter((node) => node.state === 'created' && !isWitness(node) && this.peers.isServing(node));
  }

  async of(node: NodeRecord): Promise<LoadedMember> {
    const isHere = node.id === this.thisMember.id;
    const { cpu, memory, load } = isHere
      ? await this.resources.get()
      : await this.peers.ask<Resources>(node, { method: 'GET', path: '/1.0/resources' });
    return {
      name: node.name,
      architecture: cpu.architecture,
      memoryUsed: memory.used,
      memoryTotal: memory.total,
      load: load.Average1Min,
      cpus: cpu.total,
    };
  }
}
