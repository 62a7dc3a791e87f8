/**
 * A profile's root disk cannot change its pool under an instance. So the instance has a root disk of its own from the change of the
 * profile until its move, and then follows the profile again.
 */
import { isDeepStrictEqual } from 'node:util';
import { isRootDisk } from '@incus/api/devices/devices.js';
import type { Instance } from '@incus/api/instances/instance.js';
import type { Profile } from '@incus/api/projects/profile.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import { hasStatus, isOutdated } from '@incus/client/api-error.js';
import { expand, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { link } from '../../core/access/caller.js';
import { rootDisk } from '../../instances/core/device-selectors.js';
import type { Run } from '../../projects/stacks/stack-operations.js';
import type { Named } from '../core/task.js';

/** The server changes volatile keys at any time. */
const EDIT_ATTEMPTS = 5;

/** Does nothing if the object is gone, or `change` returns undefined. */
async function editDevices<Edited extends Instance | Profile>(
  run: Run,
  url: string,
  change: (object: Edited) => DevicesMap | undefined,
): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      const { value, etag } = await run.client.useProject('').get<Edited>(url);
      const devices = change(value);
      return devices && (await run.finalSteps.send('PUT', url, { body: { ...value, devices }, etag }));
    } catch (error) {
      if (hasStatus(error, 404)) return;
      if (!isOutdated(error) || attempt === EDIT_ATTEMPTS) throw error;
    }
  }
}

export const hasOwnRoot = (devices: DevicesMap): boolean => Object.values(devices).some(isRootDisk);

export const pinRoot = (run: Run, { project, name }: Named): Promise<void> =>
  editDevices<Instance>(run, link(project, 'instances', name), ({ devices, expanded_devices: expanded }) => {
    const [device, root] = rootDisk(expanded ?? {});
    return hasOwnRoot(devices ?? {}) ? undefined : { ...devices, [device]: root };
  });

/** Removes the instance's own root disk if its profiles give the same. */
export async function unpinRoot(run: Run, { project, name, devices, profileContents }: InstanceRecord): Promise<void> {
  const inherited = expand({ config: {}, devices: {} }, profileContents).devices;
  const [device = '', root] = Object.entries(devices).find(([, one]) => isRootDisk(one)) ?? [];
  if (root === undefined || !isDeepStrictEqual({ ...inherited[device] }, { ...root })) return;
  await editDevices<Instance>(run, link(project, 'instances', name), (current) => {
    const { [device]: own, ...others } = current.devices ?? {};
    return isDeepStrictEqual({ ...own }, { ...root }) ? others : undefined;
  });
}

export const moveProfileRoot = (run: Run, { project, name }: Named, from: string, to: string): Promise<void> =>
  editDevices<Profile>(run, link(project, 'profiles', name), ({ devices }) =>
    Object.fromEntries(
      Object.entries(devices ?? {}).map(([key, device]) => [
        key,
        isRootDisk(device) && device['pool'] === from ? { ...device, pool: to } : device,
      ]),
    ),
  );
