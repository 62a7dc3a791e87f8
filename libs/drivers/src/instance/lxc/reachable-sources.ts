import { basename, dirname, join, relative, resolve } from 'node:path';
import { mountPointsBelow } from '../../host/disks/mount.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import type { MountSpec } from '../spec/mount.js';
import { realpath, stat } from '../../host/lanes/files.js';
import { isInDev } from './device-access.js';

/**
 * The mounts of a container that starts, with the sources staged that it could not mount by itself.
 *
 * The daemon mounts a disk of a running container as root of the host. At a start LXC does so as root of the container, who cannot
 * pass a private directory of the host, and cannot bind a directory without the mounts below it.
 *
 * @param devicesDir INCUS_DIR/devices, where sources are staged. The daemon's own files can be reached, except custom volumes.
 */
export function withReachableSources(spec: Pick<ContainerSpec, 'key' | 'privileged' | 'mounts'>, devicesDir: string): Promise<MountSpec[]> {
  const reachable = async (mount: MountSpec): Promise<MountSpec> => {
    if (spec.privileged || mount.made !== undefined) return mount;
    const inside = relative(dirname(devicesDir), mount.source);
    const isVolume = /^storage-pools\/[^/]+\/custom\//.test(inside);
    if (!isVolume && !inside.startsWith('..')) return mount;
    const real = await realpath(mount.source);
    // Access to a device is granted by the path of its source, which has to stay as it was given.
    if (isInDev(real)) return mount;
    if (!isVolume && real === resolve(mount.source) && (await isOpenToAll(dirname(real))) && !(await coversMounts(real, mount)))
      return mount;
    const [directory, path] = mount.isFile ? [dirname(real), basename(real)] : [real, '.'];
    const source = join(devicesDir, spec.key, `disk.${encodeURIComponent(mount.device)}`);
    return { ...mount, source, made: { kind: 'part', directory, path, ...(mount.recursive ? { withMounts: true } : {}) } };
  };
  return Promise.all(spec.mounts.map(reachable));
}

/** Whether every user may pass the directory and all above it. */
async function isOpenToAll(directory: string): Promise<boolean> {
  if (((await stat(directory)).mode & 0o001) === 0) return false;
  return directory === '/' || isOpenToAll(dirname(directory));
}

const coversMounts = async (path: string, { isFile, recursive }: MountSpec): Promise<boolean> =>
  !isFile && !recursive && (path === '/' || (await mountPointsBelow(path)).some((point) => point !== path));
