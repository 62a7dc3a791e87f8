/** A local volume of several instances is in the copy of one of them, its carrier. See `docs/decisions/0101-workloads-move-whole.md`. */
import { isRootDisk } from '@incus/api/devices/devices.js';
import { replicationIntervalMs } from '@incus/api/instances/replication-config.js';
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import { DiskVolumes, holdersOf, volumeDisks } from '../admission/disk-volumes.js';
import type { InstanceRecord } from '../instances/instances.repository.js';
import type { JudgedInstance } from '../admission/judged.js';
import type { StorageVolumeRecord } from '../storage/storage-volume-rows.js';
import type { View } from '../../store/store.types.js';
import { mayBeService, policyOfService } from '../stacks/stack-policy.repository.js';
import { sharedDriverOf } from '../storage/remote-volumes.js';
import { changingReplicasOn, type ReplicaRecord, replicasOf } from './replicas.repository.js';
import { wantedTargets } from './replication-targets.js';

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

/** Changed blocks are tracked for one VM, so only files can be copied while several instances write. */
export const canHaveCarrier = (view: View, { type, contentType, pool }: StorageVolumeRecord): boolean =>
  type === 'custom' && contentType === 'filesystem' && sharedDriverOf(view, pool) === undefined;

export const hasLocalRoot = (view: View, { expandedDevices }: Pick<JudgedInstance, 'expandedDevices'>): boolean =>
  sharedDriverOf(view, Object.values(expandedDevices).find(isRootDisk)?.['pool'] ?? '') === undefined;

/** Of the users that can copy the volume to where those that run have their copies, the carrier is the one that did so last. */
export function findSharedVolume(view: View, volume: StorageVolumeRecord): SharedVolume | undefined {
  const holders = canHaveCarrier(view, volume) ? holdersOf(view, volume) : [];
  if (holders.length < 2) return undefined;
  const users = holders.map((holder) => userOf(view, withStackKeys(view, holder), volume));
  const replicated = users.filter(({ targets }) => targets.length > 0);
  const isCommon = (nodeId: number): boolean => replicated.every(({ instance, targets }) => !runs(instance) || targets.includes(nodeId));
  const fit = replicated.filter(({ instance, targets }) => targets.some(isCommon) && (runs(instance) || !hasBusyDisk(view, instance)));
  const eligible = [fit, replicated].find((some) => some.length > 0) ?? users;
  const [carrier] = eligible.toSorted((a, b) => b.copiedMs - a.copiedMs || a.id - b.id);
  return carrier && { volume, carrierId: carrier.id, users };
}

const runs = ({ config }: JudgedInstance): boolean => config['volatile.last_state.power'] === 'RUNNING';

/** The holders of a volume are read with the keys of their profiles only. */
function withStackKeys(view: View, instance: JudgedInstance): JudgedInstance {
  const { id = 0, config, expandedConfig } = instance;
  if (!mayBeService(config[APPLY_KEYS.set])) return instance;
  return { ...instance, expandedConfig: { ...expandedConfig, ...policyOfService(view, id, config, expandedConfig), ...config } };
}

function userOf(view: View, instance: JudgedInstance, volume: StorageVolumeRecord) {
  const { id = 0, expandedConfig } = instance;
  const replicas = replicasOf(view, id);
  const targets = hasLocalRoot(view, instance) ? wantedTargets(view, instance, replicas).wanted.map((node) => node.id) : [];
  const intervalMs = targets.length > 0 ? replicationIntervalMs(expandedConfig) : undefined;
  return { id, instance, targets, intervalMs, copiedMs: lastCopiedMs(replicas, volume.id) };
}

/** The copy of a stopped instance is not updated while a different one runs with its local block volume or ISO image. */
function hasBusyDisk(view: View, stopped: JudgedInstance): boolean {
  const volumes = new DiskVolumes(view);
  return volumeDisks(stopped.expandedDevices)
    .flatMap(([, disk]) => volumes.of(stopped, disk) ?? [])
    .some((one) => one.contentType !== 'filesystem' && sharedDriverOf(view, one.pool) === undefined && holdersOf(view, one).some(runs));
}

function lastCopiedMs(replicas: readonly ReplicaRecord[], volumeId: number): number {
  const rows = replicas.filter(({ volumes }) => volumes.some(({ id }) => id === volumeId));
  return Math.max(0, ...rows.map(({ takenAt, since }) => Date.parse(takenAt ?? since)));
}

/** The copies that hold an instance's volumes, and are not yet made volumes after a move or a failover. */
export function pendingPromotions(view: View, instance: InstanceRecord): ReplicaRecord[] {
  const volumes = new DiskVolumes(view);
  return changingReplicasOn(view, instance.nodeId)
    .filter(({ state }) => state === 'promoting')
    .filter((row) => row.instanceId === instance.id || row.volumes.some((volume) => volumes.isAttached(volume, instance)));
}
