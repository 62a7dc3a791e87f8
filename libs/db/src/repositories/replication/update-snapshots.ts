/**
 * The recovery of an interrupted update restores the snapshots that the update took first. A replica that lacks them is older than they
 * are, so it has no change of the update either. Its promotion takes them again from it (decision 136).
 */
import { withRootDiskKeys } from '@incus/api/server/root-disk-keys.js';
import { UPDATE_SNAPSHOT } from '@incus/api/server/stack.js';
import type { Tx } from '../../store/store.js';
import { findInstanceById } from '../instances/instances.repository.js';
import { findVolumeSnapshot } from '../storage/storage-volume-snapshots.repository.js';
import { findWorkflowOf } from '../workflows/workflows.repository.js';
import { insertLeft } from './left-snapshots.js';
import { findReplicaKeys } from './replica-keys.js';
import { changeReplica, findReplicaById, type LeftSnapshot } from './replicas.repository.js';

/** Call when the instance and its volumes are the replica's. @param left The snapshots that the replica lacks. */
export async function retakeUpdateSnapshots(tx: Tx, instanceId: number, replicaId: number, left: readonly LeftSnapshot[]): Promise<void> {
  const needed = left.filter(({ ofVolume }) => ofVolume.name.startsWith(`${UPDATE_SNAPSHOT}-`));
  if (needed.length === 0 || findWorkflowOf(tx, { type: 'instance', id: instanceId }) === undefined) return;
  const instance = findInstanceById(tx, instanceId);
  const row = findReplicaById(tx, replicaId);
  if (instance === undefined || row === undefined) return;
  for (const snapshot of needed) await insertLeft(tx, instance, withImageOf(tx, replicaId, snapshot), snapshot.ofVolume.name);
  const volumes = row.volumes.map((volume) => {
    const retaken = needed.flatMap(({ ofVolume: { volumeId, name } }) => {
      const inserted = volumeId === volume.id ? findVolumeSnapshot(tx, volumeId, name) : undefined;
      return inserted === undefined ? [] : { id: inserted.id, name, isRetaken: true };
    });
    return { ...volume, snapshots: [...volume.snapshots, ...retaken] };
  });
  changeReplica(tx, row, { volumes });
}

/** The replica may lack an earlier update too. */
function withImageOf(tx: Tx, replicaId: number, snapshot: LeftSnapshot): LeftSnapshot {
  const { ofInstance } = snapshot;
  const keys = findReplicaKeys(tx, replicaId);
  if (ofInstance === undefined || keys === undefined || keys['volatile.base_image'] === ofInstance.config['volatile.base_image'])
    return snapshot;
  return { ...snapshot, ofInstance: { ...ofInstance, config: withRootDiskKeys(ofInstance.config, keys) } };
}
