import { join } from 'node:path';
import { bindMount, unmountFileSystem } from '../../host/disks/mount.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import { mkdir, rmdir } from '../../host/lanes/files.js';

/** LXC creates a file in the root directory of a privileged container, and gives up if there is no space for it. */
export const ROOT_IS_FULL = /(No space left on device|quota exceeded) - Failed to pin rootfs/i;

const MAKE_WRITABLE = `lxc.hook.mount = sh -c 'mount -n -o remount,bind,rw "$LXC_ROOTFS_MOUNT"'`;

/**
 * Calls `start` with a read-only mount of the root file system, on which LXC does without that file. A hook makes the container's own
 * mount writable. After a crash, `MadeSources.removeAll` cleans up.
 */
export async function withUnpinnedRoot<T>(devicesDir: string, spec: ContainerSpec, start: (spec: ContainerSpec) => Promise<T>): Promise<T> {
  const rootfsPath = join(devicesDir, spec.key, 'rootfs.unpinned');
  const config = spec.rootReadonly ? spec.config : { ...spec.config, 'raw.lxc': `${MAKE_WRITABLE}\n${spec.config['raw.lxc'] ?? ''}` };
  await mkdir(rootfsPath, { recursive: true, mode: 0o700 });
  await bindMount(spec.rootfsPath, rootfsPath, ['ro']);
  try {
    return await start({ ...spec, rootfsPath, config });
  } finally {
    await unmountFileSystem(rootfsPath);
    await rmdir(rootfsPath);
  }
}
