import type { ConfigMap } from '@incus/api/values/config-map.js';
import { insertInstanceSnapshot } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import { insertInstance, type NewInstance, touchInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { ProfileRecord } from '@incus/db/repositories/projects/profiles.repository.js';
import { insertVolumeSnapshot } from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import { getStorageVolume, insertStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Tx } from '@incus/db/store/store.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import type { Caller } from '../../core/access/caller.js';
import { knownConfig } from '../../storage/core/known-config.js';
import { withRootDisk } from '../exports/restore-plan.js';
import { eventOf } from '../core/instance-events.js';
import { adoptedConfig, withOwnIdentity } from '../core/own-identity.js';
import type { FoundInstance, ScannedPool } from './pool-scan.service.js';
import { type LostRoute, routesForArrival } from '../core/own-routes.js';
import { asArrived } from '../core/arriving-state.js';

/** A recovered instance, as it will be stored. */
export interface Recovered {
  readonly pool: ScannedPool;
  readonly found: FoundInstance;
  readonly instance: NewInstance;
  readonly profiles: readonly ProfileRecord[];
  /** Used if the description has none, or has that of another instance. */
  readonly spareUuid: string;
}

/** Writes the rows of an instance, of its volume and of their snapshots. */
export async function insertRecovered(
  tx: Tx,
  caller: Caller,
  { pool, found, instance: planned, profiles, spareUuid }: Recovered,
): Promise<readonly LostRoute[]> {
  const { config, name, type } = found;
  // Inside the transaction, because the original of a copy may have been recovered just before.
  const routed = routesForArrival(tx, caller, planned.config, { project: planned.project.name, mayShare: true });
  const own = withOwnIdentity(tx, routed.config);
  const instance = { ...planned, config: { ...own, 'volatile.uuid': own['volatile.uuid'] || spareUuid } };
  const instanceId = await insertInstance(tx, instance);
  if (config.container.lastUsedAt !== undefined) await touchInstance(tx, instanceId, config.container.lastUsedAt);
  for (const snapshot of config.snapshots) {
    await insertInstanceSnapshot(tx, {
      instanceId,
      name: snapshot.name,
      createdAt: snapshot.createdAt ?? instance.createdAt,
      expiresAt: snapshot.expiresAt,
      stateful: asArrived(snapshot, type).stateful,
      description: snapshot.description,
      config: adoptedConfig(snapshot.config, instance.config),
      devices: withRootDisk(snapshot, { pool: pool.spec.name, profiles }),
    });
  }
  const key = { pool: pool.spec.name, project: instance.project.name, type, name, nodeId: instance.nodeId };
  const known = (described: ConfigMap = {}): ConfigMap => knownConfig(pool.driver, key, described);
  const { volume, volumeSnapshots } = config;
  await insertStorageVolume(tx, {
    ...key,
    contentType: INSTANCE_TYPES[type].volumeContent,
    description: volume?.description ?? '',
    createdAt: volume?.createdAt ?? instance.createdAt,
    config: known(volume?.config),
  });
  const { id: volumeId } = getStorageVolume(tx, key);
  for (const { name: snapshotName, createdAt } of config.snapshots) {
    const described = volumeSnapshots.get(snapshotName);
    await insertVolumeSnapshot(tx, {
      volumeId,
      name: snapshotName,
      description: described?.description ?? '',
      createdAt: described?.createdAt ?? createdAt ?? instance.createdAt,
      expiresAt: undefined,
      config: known((described ?? volume)?.config),
    });
  }
  const context = { type, 'storage-pool': pool.spec.name };
  tx.emit(eventOf(caller, 'instance-created', { project: instance.project.name, name }, context));
  return routed.lostRoutes;
}
