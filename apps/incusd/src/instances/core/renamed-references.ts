/** The rename of a volume, network or ACL rewrites stored devices without the instance's lock. A change follows it when it commits. */
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { findInstanceById, type InstanceRecord, listInstancesByIds } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { DiskVolumes, volumeDisks } from '@incus/db/repositories/admission/disk-volumes.js';
import { findVolumeById } from '@incus/db/repositories/storage/storage-volume-rows.js';

/** The options of each entry name one thing together. */
const REFERENCES = [['pool', 'source'], ['network'], ['parent'], ['security.acls']];

function followDevice(planned: ConfigMap, read: ConfigMap = {}, stored: ConfigMap = {}): ConfigMap {
  const kept = REFERENCES.filter((options) => options.every((option) => read[option] && planned[option] === read[option])).flat();
  return { ...planned, ...Object.fromEntries(Object.entries(stored).filter(([option]) => kept.includes(option))) };
}

/** Where `planned` has kept a name of the devices that were `read`, it gets the one that is `stored` now. */
export const followRenames = (planned: DevicesMap, read: DevicesMap, stored: DevicesMap = read): DevicesMap =>
  Object.fromEntries(Object.entries(planned).map(([name, device]) => [name, followDevice(device, read[name], stored[name])]));

/** @param read The instance as the change has read it, while holding its lock. */
export function withRenames<Content extends Pick<InstanceRecord, 'devices'>>(view: View, read: InstanceRecord, planned: Content): Content {
  return { ...planned, devices: followRenames(planned.devices, read.devices, findInstanceById(view, read.id)?.devices) };
}

/** Runs a move again if it has failed after the rename of a volume, whose files it may have been reading under the old name. */
export async function againAfterRename(
  store: Store,
  ids: readonly number[],
  signal: AbortSignal | undefined,
  move: () => Promise<void>,
): Promise<void> {
  const instances = store.readNow((view) => listInstancesByIds(view, ids));
  const volumes = store.readNow((view) =>
    instances.flatMap((one) => volumeDisks(one.expandedDevices).flatMap(([, disk]) => new DiskVolumes(view).of(one, disk) ?? [])),
  );
  const isRenamed = (view: View): boolean => volumes.some(({ id, name }) => (findVolumeById(view, id)?.name ?? name) !== name);
  const haveStayed = (view: View): boolean => instances.every(({ id, nodeId }) => findInstanceById(view, id)?.nodeId === nodeId);
  try {
    await move();
  } catch (error) {
    if (signal?.aborted === true || !store.readNow((view) => isRenamed(view) && haveStayed(view))) throw error;
    await move();
  }
}
