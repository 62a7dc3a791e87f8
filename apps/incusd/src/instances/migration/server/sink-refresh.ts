import { Inject, Injectable } from '@nestjs/common';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { instanceMoved } from '../../../core/member/instance-moved.js';
import type { Caller } from '../../../core/access/caller.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import type { Operation } from '../../../core/operations/operation.js';
import type { MigrationLink } from '../../../storage/migration/migration-link.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { IdMaps } from '../../id-maps/id-maps.js';
import { SpecBuilder } from '../../spec/spec-builder.js';
import { checkLiveOffer } from '../live/live-offer.js';
import { type ArrivingSnapshot, InstanceRefresh } from '../refresh/instance-refresh.service.js';
import { type SinkSteps, SinkTransfer } from './sink-transfer.js';
import { RefreshPlanner } from '../refresh/refresh-planner.js';

/** Receives a migration into an existing instance, which gets new files and snapshots. */
@Injectable()
export class SinkRefresh {
  constructor(
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(InstanceRefresh) private readonly refresh: InstanceRefresh,
    @Inject(RefreshPlanner) private readonly planner: RefreshPlanner,
    @Inject(SinkTransfer) private readonly transfer: SinkTransfer,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(IdMaps) private readonly idMaps: IdMaps,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /** @param create Prepares a new instance instead. @throws Fault if the instance runs, or is on another member */
  prepare(caller: Caller, post: InstancesPost, { id, nodeId }: InstanceRecord, create: () => Promise<SinkSteps>): SinkSteps {
    if (nodeId !== this.thisMember.id) throw instanceMoved();
    this.refresh.target(id);
    let creation: SinkSteps | undefined;
    return {
      receive: async (peer, operation, signal) => {
        const isDone = await this.runtime.exclusive(id, 'restore', async () => {
          if (this.refresh.isDeleted(id)) return false;
          await this.receive(caller, post, id, peer, operation, signal);
          return true;
        });
        if (isDone) return;
        creation = await create();
        await creation.receive(peer, operation, signal);
      },
      over: () => creation?.over?.(),
      after: async (signal) => creation?.after?.(signal),
    };
  }

  private async receive(
    caller: Caller,
    post: InstancesPost,
    id: number,
    peer: MigrationLink,
    operation: Operation,
    signal: AbortSignal,
  ): Promise<void> {
    const instance = this.refresh.target(id);
    const plan = await this.planner.plan(caller, instance, post, post.type);
    const volume = this.specs.volumeOf(instance);
    const offer = await peer.receiveHeader();
    checkLiveOffer(peer, offer, undefined);
    const offered = this.transfer.snapshotsIn(offer, volume);
    await this.transfer.validate(instance.project, instance, offered);
    const excludeOlder = post.source.refresh_exclude_older === true;
    const planned = await this.refresh.planSnapshots(
      caller,
      instance,
      post.source.instance_only === true ? undefined : offered,
      excludeOlder,
    );
    const snapshots = offered.filter(({ name }) => planned.missing.includes(name));
    const withSnapshots = offered.length > 0 && post.source.instance_only !== true;
    const agreed = await this.transfer.agree(peer, offer, volume, { snapshots, refresh: true, withSnapshots });
    const arriving = snapshots.map((row): ArrivingSnapshot => ({ row, volume: this.transfer.describe(volume, agreed, row.name) }));
    const how = { ownerUid: this.idMaps.rootUid(instance.type, instance.expandedConfig), operation, signal };
    await this.refresh.replace(caller, plan, planned, arriving, () => this.transfer.receive(peer, volume, agreed, how));
  }
}
