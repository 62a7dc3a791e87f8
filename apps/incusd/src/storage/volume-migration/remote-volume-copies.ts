import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import type { Operation as OperationRecord } from '@incus/api/server/operation.js';
import type { StorageVolumesPost } from '@incus/api/storage/storage-volume.js';
import { quote } from '@incus/api/values/go-text.js';
import { splitSnapshotName } from '@incus/api/values/names.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import { findRemoteVolume, sharedDriverOf } from '@incus/db/repositories/storage/remote-volumes.js';
import { findStorageVolume, type VolumeKey } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { demandVolumeFiles, demandVolumeRefresh } from '../../core/access/referenced-objects.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { takeFromOffline } from '../../core/member/volume-holders.js';
import type { Operation } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { StoreOf } from '../../core/store.port.js';

/** Copies from and to remote pools. The router cannot send them to the holder of a volume, because only the body names it. */
@Injectable()
export class RemoteVolumeCopies {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /** Passes a copy into a remote pool to the holder of its target, or else of its source. @returns Undefined if this member makes it. */
  async passOn(caller: Caller, pool: string, post: StorageVolumesPost): Promise<Operation | undefined> {
    if (!this.thisMember.isClustered) return undefined;
    const from = {
      project: post.source.project || caller.project,
      pool: post.source.pool || pool,
      name: splitSnapshotName(post.source.name).parent,
    };
    const { isRemote, isSourceRemote, isRefresh } = await this.store.read((view) => {
      demandVolumeFiles(view, caller, from.project, from.pool, from.name);
      const target = { pool, project: effectiveProject(view, caller.project, 'storage.volumes'), name: post.name };
      const isRefresh = post.source.refresh && findRemoteVolume(view, target) !== undefined;
      return {
        isRemote: sharedDriverOf(view, pool) !== undefined,
        isSourceRemote: sharedDriverOf(view, from.pool) !== undefined,
        isRefresh,
      };
    });
    const ofSource = await this.otherHolder(from);
    const node = isRefresh ? await this.holderOfTarget(caller, pool, post) : isRemote ? ofSource : undefined;
    if (node === undefined) return undefined;
    // The holder must not take a local volume of its own for the source.
    const location = post.source.location || (isSourceRemote ? '' : this.localSource(from));
    const path = `/1.0/storage-pools/${encodeURIComponent(pool)}/volumes?${new URLSearchParams({ project: caller.project })}`;
    const begun = await this.peers.ask<OperationRecord>(
      node,
      { method: 'POST', path, body: { ...post, source: { ...post.source, location } } },
      caller,
    );
    const run = (): Promise<void> => this.peers.ended(node, begun, caller);
    return this.operations.begin(caller, { description: 'Copying storage volume', project: caller.project, resources: {}, run });
  }

  /** Before a refresh from a different server, whose connections cannot be passed on. @throws Fault `conflict` */
  async requireHeldHere(caller: Caller, pool: string, post: StorageVolumesPost): Promise<void> {
    const node = this.thisMember.isClustered && post.source.refresh ? await this.holderOfTarget(caller, pool, post) : undefined;
    if (node !== undefined) throw heldElsewhere(post.name, node);
  }

  private async holderOfTarget(caller: Caller, pool: string, { name }: StorageVolumesPost): Promise<NodeRecord | undefined> {
    await this.store.read((view) => demandVolumeRefresh(view, caller, pool, name));
    return this.otherHolder({ project: caller.project, pool, name });
  }

  /** The different member that holds a remote volume. If that one is offline, this member takes the volume. */
  private async otherHolder({ project, pool, name }: Named): Promise<NodeRecord | undefined> {
    const volume = this.store.readNow((view) =>
      findRemoteVolume(view, { pool, name, project: effectiveProject(view, project, 'storage.volumes') }),
    );
    if (volume?.nodeId === undefined || volume.nodeId === this.thisMember.id) return undefined;
    const holder = this.peers.find(volume.nodeId);
    if (holder !== undefined && this.peers.isReachable(holder)) return holder;
    await this.store.transaction(async (tx) => takeFromOffline(tx, volume, this.thisMember.id));
    return undefined;
  }

  private localSource({ project, pool, name }: Named): string {
    const key = { pool, name, type: 'custom', nodeId: this.thisMember.id } as const;
    return (
      this.store.readNow((view) => findStorageVolume(view, { ...key, project: effectiveProject(view, project, 'storage.volumes') }))
        ?.location ?? ''
    );
  }
}

type Named = Pick<VolumeKey, 'project' | 'pool' | 'name'>;

const heldElsewhere = (name: string, holder: NodeRecord): Error =>
  conflict(`Volume ${quote(name)} is managed by cluster member ${quote(holder.name)}. Send this refresh to that member`);
