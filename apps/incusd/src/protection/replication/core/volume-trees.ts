import { randomBytes } from 'node:crypto';
import { invalid } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import {
  type CopiedVolume,
  DIVERGED_MARK,
  type LeftSnapshot,
  type ReplicaRecord,
} from '@incus/db/repositories/replication/replicas.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Replicas } from '@incus/drivers/storage/contract/replicas.js';
import type { PoolSpec, VolumeRef, VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import type { StorageDriver } from '@incus/drivers/storage/driver.js';
import { replicaDiskName } from '@incus/drivers/storage/layout/replica-names.js';
import { rootVolumeOf } from '../../../instances/core/root-volume.js';
import { limitsOf } from '../../../storage/instance-volumes/instance-volumes.service.js';
import { refOf, specOf } from '../../../storage/core/volume-names.js';
import type { UsablePool } from '../../../storage/core/usable-pool.js';

/*
 * The label of a replica tree says which state of its volume it has. A mark names one instant, and has the same content on every member.
 */
export const newMark = (): string => `m${randomBytes(6).toString('hex')}`;
export const snapshotLabel = (id: number): string => `s${id}`;
export const DIVERGED = DIVERGED_MARK;

/** Names what a failover at this time has left on the lost member. */
export const failoverName = (since: string): string => `failover-${since.slice(0, 19).replaceAll(/[-:]/g, '').replace('T', '-')}`;

export interface LeftTree {
  readonly id: number;
  readonly name: string;
  readonly left: LeftSnapshot;
  readonly tree: VolumeRef;
}

/** One volume of an instance on this member: the volume itself, if it is here, and its replica trees. */
export class VolumeTrees {
  readonly driver: StorageDriver;
  readonly pool: PoolSpec;
  readonly replicas: Replicas;
  /** The volume under its own name. */
  readonly live: VolumeRef;
  readonly hasDisk: boolean;
  /** A VM has files beside its disk. */
  readonly hasFiles: boolean;

  /** @param key That of this member's row for the instance. */
  constructor(
    { driver, spec }: UsablePool,
    private readonly key: string,
    readonly volume: Omit<CopiedVolume, 'snapshots'>,
  ) {
    if (driver.replicas === undefined) throw invalid(`Storage pool "${spec.name}" does not support replication`);
    [this.driver, this.pool, this.replicas, this.live] = [driver, spec, driver.replicas, refOf(volume)];
    this.hasDisk = volume.type === 'virtual-machine' || volume.contentType !== 'filesystem';
    this.hasFiles = volume.type !== 'custom' || !this.hasDisk;
  }

  tree(label: string): VolumeRef {
    return { ...this.live, diskName: replicaDiskName({ key: this.key, volumeId: this.volume.id, label }) };
  }

  path(ref: VolumeRef): string {
    return this.driver.volumes.path(this.pool, ref);
  }

  /** @returns The tree with this label, if it exists. */
  async find(label: string | undefined): Promise<VolumeRef | undefined> {
    return label && (await this.driver.volumes.exists(this.pool, this.tree(label))) ? this.tree(label) : undefined;
  }

  /** Those snapshots in a `diverged` row that the copy lacked, and whose trees are here. */
  async leftSnapshots({ volumes }: ReplicaRecord): Promise<LeftTree[]> {
    const found: LeftTree[] = [];
    for (const { id, name, left } of volumes.find((one) => one.id === this.volume.id)?.snapshots ?? []) {
      const tree = left === undefined ? undefined : await this.find(snapshotLabel(id));
      if (left !== undefined && tree !== undefined) found.push({ id, name, left, tree });
    }
    return found;
  }

  isLiveHere(): Promise<boolean> {
    return this.driver.volumes.exists(this.pool, this.live);
  }

  /** The volume with its keys and its size. */
  specOf(row: StorageVolumeRecord, instance: InstanceRecord): VolumeSpec {
    return row.type === 'custom'
      ? specOf(row)
      : { ...this.live, config: limitsOf({ ...rootVolumeOf(instance), config: row.config }, this.pool) };
  }
}
