import { Inject, Injectable } from '@nestjs/common';
import { conflict, faultFrom, invalid } from '@incus/base/fault.js';
import type { Operation as OperationRecord } from '@incus/api/server/operation.js';
import type { StorageVolumePost, StorageVolumesPost } from '@incus/api/storage/storage-volume.js';
import { quote } from '@incus/api/values/go-text.js';
import { getNode } from '@incus/db/repositories/cluster/nodes.repository.js';
import { sharedDriverOf } from '@incus/db/repositories/storage/remote-volumes.js';
import { deleteVolumeSnapshot, listVolumeSnapshots } from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import { type StorageVolumeRecord, updateStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { ChangeEffect, ChangePlan } from '@incus/api/server/change-plan.js';
import { demandInProject } from '../../core/access/authorizer.js';
import { type Caller, link } from '../../core/access/caller.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import type { Operation } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { StoreOf } from '../../core/store.port.js';
import { refuseDependent } from '../core/dependent-rules.js';
import { addressOf, type NamedVolume, requireCustom } from '../core/volume-names.js';
import { volumeEvent } from '../custom-volumes/custom-volumes.js';
import { type VolumeMovePlan, VolumeMovePlanner } from '../volume-copies/volume-move-planner.js';
import { VolumeMoveService } from '../volume-copies/volume-move.service.js';
import { MemberVolumeCopies, type Source } from './member-volume-copies.js';
import type { IncomingMove } from './volume-sink.service.js';

/** Moves a custom volume to a member. One transaction gives that member the volume's row, so the volume keeps its ID and its users. */
@Injectable()
export class MemberVolumeMoves {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(MemberVolumeCopies) private readonly copies: MemberVolumeCopies,
    @Inject(VolumeMovePlanner) private readonly planner: VolumeMovePlanner,
    @Inject(VolumeMoveService) private readonly local: VolumeMoveService,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /** @param target The member. The router sends a request about a volume in a shared pool to its holder instead. @throws Fault */
  async move(caller: Caller, named: NamedVolume, given: StorageVolumePost, target: string): Promise<Operation> {
    requireCustom(named);
    const post = { ...given, name: given.name || named.name, pool: given.pool || named.pool };
    const begin = (run: () => Promise<void>): Operation =>
      this.operations.begin(caller, {
        description: 'Migrating storage volume',
        project: caller.project,
        resources: { storage_volumes: [link(caller.project, ...addressOf(named))] },
        run,
      });
    const source = await this.store.read((view) => this.copies.find(view, caller, caller.project, named, post.source.location));
    const isShared = this.store.readNow((view) => sharedDriverOf(view, post.pool)) !== undefined;
    if (source !== undefined) {
      const plan = await this.plan(caller, source, post);
      return begin(() => this.take(caller, source, plan, post));
    }
    if (target !== this.thisMember.name && !isShared) return begin(await this.passOn(caller, named, post, target));
    if (post.name === named.name && post.pool === named.pool && !post.project)
      throw invalid(
        isShared
          ? `Volume ${quote(named.name)} needs no move: every member reaches pool ${quote(post.pool)}`
          : "Target must be different than storage volumes' current location",
      );
    return (await this.local.post(caller, named, post)) ?? begin(() => Promise.resolve());
  }

  /** @throws Fault as {@link move} would */
  async preview(caller: Caller, named: NamedVolume, given: StorageVolumePost, target: string): Promise<readonly ChangeEffect[]> {
    requireCustom(named);
    const post = { ...given, name: given.name || named.name, pool: given.pool || named.pool };
    const source = await this.store.read((view) => this.copies.find(view, caller, caller.project, named, post.source.location));
    if (source !== undefined) return this.planner.effects(caller, await this.plan(caller, source, post), !post.volume_only);
    if (target === this.thisMember.name || this.store.readNow((view) => sharedDriverOf(view, post.pool)) !== undefined)
      return this.local.plan(caller, named, post);
    const request = { method: 'POST', path: pathAt(caller, named, target, '/x-plan'), body: { action: 'move', move: post } } as const;
    return (
      await this.peers.ask<ChangePlan>(
        this.store.readNow((view) => getNode(view, target)),
        request,
        caller,
      )
    ).effects;
  }

  private async passOn(caller: Caller, named: NamedVolume, body: StorageVolumePost, target: string): Promise<() => Promise<void>> {
    const node = this.store.readNow((view) => getNode(view, target));
    const path = pathAt(caller, named, target);
    const begun = await this.peers.ask<OperationRecord>(node, { method: 'POST', path, body }, caller);
    return () => this.peers.ended(node, begun, caller);
  }

  private plan(caller: Caller, { volume }: Source, post: StorageVolumePost): Promise<VolumeMovePlan> {
    if (!post.project) demandInProject(caller, 'can_create_storage_volumes', volume.project);
    return this.store.read((view) => {
      requireMovable(view, volume);
      return this.planner.planTo(view, caller, volume, post);
    });
  }

  private async take(caller: Caller, source: Source, plan: VolumeMovePlan, post: StorageVolumePost): Promise<void> {
    const { volume, node } = source;
    const move = this.incoming(caller, plan, post.volume_only);
    const whole = { ...post.source, name: volume.name, volume_only: post.volume_only, refresh: false };
    const copy: StorageVolumesPost = { name: plan.to.name, type: 'custom', content_type: '', config: {}, description: '', source: whole };
    const { arrival, sourceEnded } = await this.copies.pull(caller, source, plan.to.pool, copy, move);
    await arrival.done;
    if (arrival.failure !== undefined) throw faultFrom(`Failed to move volume ${quote(volume.name)}`, arrival.failure);
    await sourceEnded().catch((error: unknown) => {
      throw faultFrom(`Volume ${quote(volume.name)} has arrived, but member ${quote(node.name)} still has its former data`, error);
    });
  }

  private incoming(caller: Caller, plan: VolumeMovePlan, dropsSnapshots: boolean): IncomingMove {
    const { from, to } = plan;
    return {
      to,
      rows: (config, arrived) => async (tx) => {
        requireMovable(tx, from);
        const { id, description } = await this.planner.moveRows(tx, caller, plan, !dropsSnapshots);
        const snapshots = listVolumeSnapshots(tx, id);
        if (dropsSnapshots) for (const snapshot of snapshots) await deleteVolumeSnapshot(tx, snapshot.id);
        else if (snapshots.map(({ name }) => name).join('/') !== arrived.map(({ name }) => name).join('/'))
          throw conflict('The volume was changed during the request; try again');
        await updateStorageVolume(tx, id, { description, config });
        tx.emit(volumeEvent(caller, 'storage-volume-created', to, { type: 'custom' }));
        tx.emit(volumeEvent(caller, 'storage-volume-deleted', from));
      },
    };
  }
}

const pathAt = ({ project }: Caller, named: NamedVolume, target: string, below = ''): string =>
  `/1.0/${addressOf(named).map(encodeURIComponent).join('/')}${below}?${new URLSearchParams({ project, target })}`;

function requireMovable(view: View, volume: StorageVolumeRecord): void {
  refuseDependent(view, volume, 'Direct moves to a different member are');
}
