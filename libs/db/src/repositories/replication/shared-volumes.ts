/** A local volume of several instances is in the copy of one of them, its carrier. See `docs/decisions/0101-workloads-move-whole.md`. */
import { isRootDisk } from '@incus/api/devices/devices.js';
import { replicationEntries, replicationIntervalMs } from '@incus/api/instances/replication-config.js';
import { DiskVolumes, holdersOf } from '../admission/disk-volumes.js';
import type { InstanceRecord } from '../instances/instances.repository.js';
import type { JudgedInstance } from '../admission/judged.js';
import type { StorageVolumeRecord } from '../storage/storage-volume-rows.js';
import type { View } from '../../store/store.types.js';
import { hasTable } from '../core/has-table.js';
import { sharedDriverOf } from '../storage/remote-volumes.js';
import { type ReplicaRecord, replicasOf, transitionalReplicasOn } from './replicas.repository.js';

export interface VolumeUser {
  readonly id: number;
  /** Undefined: it is not replicated. */
  readonly intervalMs: number | undefined;
}

export interface SharedVolume {
  readonly volume: StorageVolumeRecord;
  readonly carrierId: number;
  /** With the carrier. */
  readonly users: readonly VolumeUser[];
}

/** From schema 25 on. A member of release 0.3.0 expects every attached volume in each copy. */
export const hasCarriers = (view: View): boolean => hasTable(view, 'workflows');

/** Changed blocks are tracked for one VM, so only files can be copied while several instances write. */
export const canHaveCarrier = (view: View, { type, contentType, pool }: StorageVolumeRecord): boolean =>
  type === 'custom' && contentType === 'filesystem' && sharedDriverOf(view, pool) === undefined;

export const hasLocalRoot = (view: View, { expandedDevices }: Pick<JudgedInstance, 'expandedDevices'>): boolean =>
  sharedDriverOf(view, Object.values(expandedDevices).find(isRootDisk)?.['pool'] ?? '') === undefined;

/** The carrier is the replicated user that has copied the volume last, so a new user costs no copy. */
export function findSharedVolume(view: View, volume: StorageVolumeRecord): SharedVolume | undefined {
  const holders = canHaveCarrier(view, volume) && hasCarriers(view) ? holdersOf(view, volume) : [];
  if (holders.length < 2) return undefined;
  const users = holders.map((holder) => userOf(view, holder));
  const replicated = users.filter(({ intervalMs }) => intervalMs !== undefined);
  const [carrier] = (replicated.length > 0 ? replicated : users)
    .map(({ id }) => ({ id, copiedMs: lastCopiedMs(view, id, volume.id) }))
    .sort((a, b) => b.copiedMs - a.copiedMs || a.id - b.id);
  return carrier && { volume, carrierId: carrier.id, users };
}

function userOf(view: View, instance: JudgedInstance): VolumeUser {
  const { id = 0, expandedConfig } = instance;
  const isReplicated = replicationEntries(expandedConfig).length > 0 && hasLocalRoot(view, instance);
  return { id, intervalMs: isReplicated ? replicationIntervalMs(expandedConfig) : undefined };
}

function lastCopiedMs(view: View, instanceId: number, volumeId: number): number {
  const rows = replicasOf(view, instanceId).filter(({ volumes }) => volumes.some(({ id }) => id === volumeId));
  return Math.max(0, ...rows.map(({ takenAt, since }) => Date.parse(takenAt ?? since)));
}

/** The copies that hold an instance's volumes, and are not yet made volumes after a move or a failover. */
export function pendingPromotions(view: View, instance: InstanceRecord): ReplicaRecord[] {
  const volumes = new DiskVolumes(view);
  return transitionalReplicasOn(view, instance.nodeId)
    .filter(({ state }) => state === 'promoting')
    .filter((row) => row.instanceId === instance.id || row.volumes.some((volume) => volumes.isAttached(volume, instance)));
}
