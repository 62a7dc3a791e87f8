import { conflict, invalid } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { quote } from '@incus/api/values/go-text.js';
import { requireName, storageVolumeNameError } from '@incus/api/values/names.js';
import type { StorageVolumesPost } from '@incus/api/storage/storage-volume.js';
import { getStoragePool } from '@incus/db/repositories/storage/storage-pools.repository.js';
import {
  findStorageVolume,
  getStorageVolume,
  isVolumeContentType,
  type StorageVolumeRecord,
  type VolumeContentType,
  type VolumeKey,
} from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { AnnouncedEvent, View } from '@incus/db/store/store.js';
import type { VolumeRef } from '@incus/drivers/storage/contract/specs.js';
import type { LifecycleAction } from '@incus/api/server/lifecycle-actions.js';
import type { Caller } from '../../core/access/caller.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import type { UsablePool } from '../core/usable-pool.js';
import { addressOf, type NamedVolume, projectOfVolume, volumeType } from '../core/volume-names.js';

/** Helpers for creating, finding and removing custom volumes. */

/**
 * The volume that a request names, on this member.
 * @throws Fault `not-found`, `invalid` for a type that does not exist
 */
export function findVolume(view: View, memberId: number, project: string, named: NamedVolume): StorageVolumeRecord {
  const type = volumeType(named.type);
  getStoragePool(view, memberId, named.pool);
  const key = { pool: named.pool, project: projectOfVolume(view, project, type), type, name: named.name };
  return findStorageVolume(view, { ...key, nodeId: memberId }) ?? getStorageVolume(view, key);
}

/** @throws Fault `conflict` */
export function checkFree(view: View, key: VolumeKey): void {
  if (findStorageVolume(view, key) !== undefined) throw conflict('Volume by that name already exists', coded('name-taken'));
}

/**
 * Validates the fields that all requests for a new volume have, whatever its source.
 * @throws Fault
 */
export function requestedContent(post: StorageVolumesPost): VolumeContentType {
  requireName(storageVolumeNameError, post.name);
  const contentType = post.content_type === '' ? 'filesystem' : post.content_type;
  if (!isVolumeContentType(contentType)) throw invalid('Invalid volume content type name');
  if (post.type !== 'custom') throw invalid(`Currently not allowed to create storage volumes of type ${quote(post.type)}`);
  if (!['', 'none', 'copy', 'migration'].includes(post.source.type)) throw invalid(`Unknown source type ${quote(post.source.type)}`);
  return contentType;
}

/** Safe to repeat. */
export async function removeWithSnapshots({ driver, spec }: UsablePool, volume: VolumeRef): Promise<void> {
  for (const snapshot of await driver.snapshots.list(spec, volume)) await driver.snapshots.delete(spec, { ...volume, snapshot });
  await driver.volumes.delete(spec, volume);
}

export function volumeEvent(
  caller: Caller | undefined,
  action: LifecycleAction,
  volume: Pick<VolumeKey, 'pool' | 'project' | 'type' | 'name'>,
  context?: Readonly<Record<string, unknown>>,
): AnnouncedEvent {
  const path = addressOf(volume);
  return lifecycleEvent(caller, { action, path, project: volume.project, ...(context === undefined ? {} : { context }) });
}
