import { quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import { findNodeById } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { VolumeKey } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { View } from '@incus/db/store/store.js';
import { attachmentsOf, isOfRunning } from '@incus/db/repositories/storage/volume-attachments.js';

const EVACUATION_ADVICE = '. An instance that an evacuation has stopped counts as running until you run "incus stop" for it';

/** Whether an instance that runs, on whichever member, attaches the custom volume. The database knows of all of them. */
export const isUsedByRunning = (view: View, volume: Omit<VolumeKey, 'type'>, exceptId?: number): boolean =>
  attachmentsOf(view, volume).some((one) => isOfRunning(one) && one.instance.id !== exceptId);

/** Its processes would resume over different files. @throws Fault `invalid` if a container with a saved state attaches the volume */
export function requireNoSavedUser(view: View, volume: Omit<VolumeKey, 'type'>): void {
  const { instance } = attachmentsOf(view, volume).find((one) => one.instance.stateful && one.instance.type === 'container') ?? {};
  if (instance !== undefined)
    throw invalid(
      `Container ${quote(instance.name)} has a saved state that needs volume ${quote(volume.name)} as it is. Start and stop the container first`,
    );
}

/** The end of a refusal by {@link isUsedByRunning}. Usually empty. */
export function adviceOnUsers(view: View, volume: Omit<VolumeKey, 'type'>): string {
  const users = attachmentsOf(view, volume).filter(isOfRunning);
  return users.some(({ instance }) => findNodeById(view, instance.nodeId)?.state === 'evacuated') ? EVACUATION_ADVICE : '';
}
