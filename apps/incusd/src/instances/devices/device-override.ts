import type { ConfigMap } from '@incus/api/values/config-map.js';
import { findInstanceById, updateInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { eventOf } from '../core/instance-events.js';

/**
 * Stores options of a device. A device from a profile is overridden in the instance, so the profile does not change. Must be called inside
 * the instance's lock.
 */
export async function setDeviceOption(store: Store, id: number, name: string, options: ConfigMap): Promise<void> {
  await store.transaction(async (tx) => {
    const instance = findInstanceById(tx, id);
    const device = instance?.expandedDevices[name];
    if (instance === undefined || device === undefined) return;
    const devices = { ...instance.devices, [name]: { ...device, ...options } };
    await updateInstance(tx, id, effectiveProject(tx, instance.project, 'profiles'), { ...instance, devices });
    tx.emit(eventOf(undefined, 'instance-updated', instance));
  });
}
