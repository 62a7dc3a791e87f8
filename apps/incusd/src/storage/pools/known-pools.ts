import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { listStoragePools, memberId, type StoragePoolRecord } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { PoolSpec, VolumeRef, VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { Settings } from '../../core/config/settings.js';
import { type MemberName, MemberNameOf } from '../../core/member/member-name.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { DeviceNodeGuard } from './device-node-guard.js';
import { SharedPool } from './shared-pool.js';
import { ownerOf, rowOf } from '../core/volume-names.js';
import { findBucket } from '@incus/db/repositories/storage/storage-buckets.repository.js';

/** The pools in the database, as this member sees them. They are cached while the change feed is followed. */
@Injectable()
export class KnownPools {
  private pools: ReadonlyMap<string, StoragePoolRecord> | undefined;
  private unwatch: (() => void) | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @Settings private readonly settings: Settings,
    @MemberNameOf private readonly memberName: MemberName,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(DeviceNodeGuard) private readonly deviceNodes: DeviceNodeGuard,
    @PeersOf private readonly peers: Peers,
  ) {}

  requireKnownToMembers(config: ConfigMap, before: ConfigMap): void {
    this.peers.gate.requireSettings(before, config);
  }

  /** @param onChange Called when pools or members may have changed. */
  follow(onChange: () => void): void {
    const forget = (): void => {
      this.pools = undefined;
      onChange();
    };
    this.unwatch = this.store.watch(
      (commit) => {
        if (commit.changes.some(({ table }) => table.startsWith('storage_pools') || table.startsWith('nodes'))) forget();
      },
      { onGap: forget },
    );
  }

  unfollow(): void {
    this.unwatch?.();
  }

  byName(): ReadonlyMap<string, StoragePoolRecord> {
    // Nothing is kept before the change feed is followed, or it would grow stale.
    const pools =
      this.pools ?? this.store.readNow((view) => new Map(listStoragePools(view, this.thisMember.id).map((pool) => [pool.name, pool])));
    if (this.unwatch !== undefined) this.pools = pools;
    return pools;
  }

  specOf(pool: Pick<StoragePoolRecord, 'name' | 'driver' | 'config'>): PoolSpec {
    const path = join(this.settings.paths.storagePools, pool.name);
    const storedVolume = (volume: VolumeRef): VolumeSpec | undefined => this.storedVolume(pool.name, volume);
    const { name, driver, config } = pool;
    const sharing = new SharedPool(name, this.store, this.thisMember, this.peers);
    return { name, driver, config, path, member: `${this.thisMember.id}`, deviceNodes: this.deviceNodes, storedVolume, sharing };
  }

  /** This member's key in the database. */
  memberId(view: View): number {
    return memberId(view, this.memberName());
  }

  private storedVolume(pool: string, { type, diskName }: VolumeRef): VolumeSpec | undefined {
    if (type === 'image') return undefined;
    if (type === 'bucket') {
      const owner = ownerOf({ type, diskName }, false);
      const bucket = owner && this.store.readNow((view) => findBucket(view, this.thisMember.id, { ...owner, pool }));
      return bucket && { type, diskName, config: bucket.config };
    }
    const row = this.store.readNow((view) => rowOf(view, pool, { type, diskName }, this.thisMember.id));
    return row && { type, diskName, content: row.contentType, config: row.config };
  }
}
