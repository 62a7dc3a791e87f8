import { Fault } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { hasFinalFence } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import type { RemoteVolume } from '@incus/db/repositories/storage/remote-volumes.js';
import { findVolumeById, giveVolumeToMember } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import { attachmentsOf, isOfRunning } from '@incus/db/repositories/storage/volume-attachments.js';
import type { Tx, View } from '@incus/db/store/store.js';
import { isExclusivePool } from '@incus/drivers/storage/registry.js';

/** The instance that may still write to an exclusive volume on its offline holder. A new holder would cut it off from its disk. */
export function possibleWriter(view: View, volume: RemoteVolume): InstanceRecord | undefined {
  if (!isExclusivePool({ driver: volume.driver, config: {} }) || hasFinalFence(view, volume.nodeId ?? 0)) return undefined;
  return attachmentsOf(view, volume).find((one) => one.instance.nodeId === volume.nodeId && isOfRunning(one))?.instance;
}

/**
 * Gives a volume whose holder is offline to a different member.
 * @throws Fault `unavailable` while an instance may be writing to it, or when a third member has taken it
 */
export function takeFromOffline(tx: Tx, volume: RemoteVolume, heir: number): void {
  const holder = findVolumeById(tx, volume.id)?.nodeId ?? heir;
  if (holder === heir) return;
  if (holder !== volume.nodeId) throw new Fault('unavailable', 'The volume has moved to another cluster member. Retry');
  const writer = possibleWriter(tx, volume);
  if (writer !== undefined)
    throw new Fault(
      'unavailable',
      `Volume ${quote(volume.name)} may be in use by instance ${quote(writer.name)} on offline member ${quote(writer.location)}. Wait for the member, or evacuate it`,
    );
  giveVolumeToMember(tx, volume.id, heir);
}
