/** Disks with `source.create` or `shift=auto`. What they need depends on the host's directories and mounts at the time of the mount. */
import { basename, dirname, join, relative } from 'node:path';
import { faultFrom } from '@incus/base/fault.js';
import { withoutIdmappedMounts } from '../../host/disks/idmapped-mounts.js';
import { mountPointsBelow } from '../../host/disks/mount.js';
import { ifPresent } from '../../host/files/if-present.js';
import { rootOf } from '../spec/id-range.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import type { Subdirectory } from '../spec/made-source.js';
import type { MountSpec } from '../spec/mount.js';
import { realpath, stat } from '../../host/lanes/files.js';
import { isLaneFault } from '../../host/lanes/lane.js';
import { isInDev } from './device-access.js';
import type { LxcPaths } from './lxc-start.js';
import { openCreating } from './volume-directories.js';

type Container = Pick<ContainerSpec, 'key' | 'idmap'>;

/** Creates a missing source. @returns The mount, with a source to stage if it needs one. @throws Fault naming the device */
export async function withHostPath(paths: LxcPaths, container: Container, mount: MountSpec): Promise<MountSpec> {
  try {
    if (mount.createsSource === true) await createSource(paths.sidecarPath, container, mount);
    return mount.shiftsIfPossible === true ? await withTree(paths.devicesDir, container, mount) : mount;
  } catch (error) {
    throw faultFrom(`Failed to start device "${mount.device}"`, error);
  }
}

/** Set in a project that restricts the paths of disks. Such a disk is never shifted. */
const confinementOf = ({ made }: MountSpec): Subdirectory | undefined => (made?.kind === 'part' ? made : undefined);

const exists = async (path: string): Promise<boolean> => (await ifPresent(stat(path))) !== undefined;

/** The new directories belong to root, as the container sees them. */
async function createSource(sidecarPath: string, { idmap }: Container, mount: MountSpec): Promise<void> {
  const confined = confinementOf(mount);
  const source = confined === undefined ? mount.source : join(confined.directory, confined.path);
  if (await exists(source)) return;
  let parent = confined?.directory ?? dirname(source);
  while (confined === undefined && !(await exists(parent))) parent = dirname(parent);
  const mayShift = mount.shiftsIfPossible === true && confined === undefined && idmap.length > 0;
  const isShifted = mount.idmapped || (mayShift && (await withoutIdmappedMounts(sidecarPath, parent)) === undefined);
  const ownership = { ...rootOf(isShifted ? [] : idmap), mode: 0o755 };
  const directory = await openCreating(parent, relative(parent, source), ownership).catch((error: NodeJS.ErrnoException) => {
    if (isLaneFault(error)) throw error;
    const isBlocked = error.code === 'ENOTDIR' || error.code === 'ELOOP';
    throw new Error(`Cannot create "${source}": ${isBlocked ? 'its path has a symbolic link or a file in it' : error.message}`, {
      cause: error,
    });
  });
  await directory.close();
}

async function withTree(devicesDir: string, { key, idmap: ranges }: Container, mount: MountSpec): Promise<MountSpec> {
  const { recursive, readonly, isFile } = mount;
  const confined = confinementOf(mount);
  const real = await realpath(confined === undefined ? mount.source : join(confined.directory, confined.path));
  const idmap = confined !== undefined || isInDev(real) ? [] : ranges;
  // A staged mount could not propagate to the host, which a privileged container may want.
  if (confined === undefined && idmap.length === 0 && !(recursive && readonly)) return mount;
  const below = recursive ? await mountPointsIn(real) : [];
  const part: Subdirectory = confined ?? { kind: 'part', directory: isFile ? dirname(real) : real, path: isFile ? basename(real) : '.' };
  const source = join(devicesDir, key, `disk.${encodeURIComponent(mount.device)}`);
  return { ...mount, source, made: { ...part, tree: { below, idmap, readonly } } };
}

/** Relative to the directory, parents first. */
export async function mountPointsIn(directory: string): Promise<string[]> {
  const points = await mountPointsBelow(directory === '/' ? '' : directory);
  return [...new Set(points.map((point) => relative(directory, point)))].filter((path) => path !== '').sort();
}
