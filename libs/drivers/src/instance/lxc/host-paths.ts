/** Disks whose source is a path of the host. What they need depends on the host's directories and links at the time of the mount. */
import { dirname, join, relative } from 'node:path';
import { faultFrom } from '@incus/base/fault.js';
import { withoutIdmappedMounts } from '../../host/disks/idmapped-mounts.js';
import { ifPresent } from '../../host/files/if-present.js';
import { type GuestDirectory, type GuestReach, isWithin, resolveSource } from '../guest-links.js';
import { type IdRange, largestRange, rootOf } from '../spec/id-range.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import type { Subdirectory } from '../spec/made-source.js';
import type { MountSpec } from '../spec/mount.js';
import { realpath, stat } from '../../host/lanes/files.js';
import { isLaneFault } from '../../host/lanes/lane.js';
import { isInDev } from './device-access.js';
import type { LxcPaths } from './lxc-start.js';
import { type CheckedMount, optionsOf } from './mount-stage.js';
import { openCreating } from './volume-directories.js';

type Container = Pick<ContainerSpec, 'idmap' | 'mounts' | 'rootfsPath'>;

/** Follows the links of a source, and creates a missing one. @returns The mount to stage. @throws Fault naming the device */
export async function withHostPath(paths: LxcPaths, container: Container, given: MountSpec): Promise<CheckedMount> {
  try {
    const mount = await withoutPinning(paths, await withoutLinks(container, given));
    if (mount.createsSource === true) await createSource(paths.sidecarPath, container, mount);
    return confinementOf(mount) !== undefined || isInDev(mount.source) ? { ...mount, shiftsIfPossible: false } : mount;
  } catch (error) {
    throw faultFrom(`Failed to start device "${given.device}"`, error);
  }
}

async function withoutLinks(container: Container, mount: MountSpec): Promise<CheckedMount> {
  const { made } = mount;
  if (made === undefined) return { ...mount, source: await resolveSource(mount.source, reachOf(container)), isExact: true };
  if (made.kind !== 'filesystem') return mount;
  const allowed = made.within === undefined || isInDev(made.within) ? [] : [{ path: made.within, isGuest: anyUser }];
  return { ...mount, made: { ...made, blockDevice: await resolveSource(made.blockDevice, reachOf(container, allowed)) } };
}

/**
 * A private copy of the pools' mounts would keep them busy, because the host's unmounts do not reach it. So, as in Docker, a recursive
 * disk that has them is a slave by default.
 */
async function withoutPinning({ devicesDir }: LxcPaths, mount: CheckedMount): Promise<CheckedMount> {
  if (mount.made !== undefined || !optionsOf(mount).isRecursive) return mount;
  const pools = join(await realpath(dirname(devicesDir)), 'storage-pools');
  const hasPools = isWithin(pools, mount.source) || dirname(mount.source) === pools;
  return hasPools ? { ...mount, options: ['slave', ...mount.options] } : mount;
}

const anyUser = (): boolean => true;

const hasHostId = (range: IdRange | undefined, id: number): boolean =>
  range !== undefined && id >= range.hostId && id < range.hostId + range.count;

/** The root of a privileged container needs no link to reach the host. */
function reachOf({ idmap, mounts, rootfsPath }: Container, more: readonly GuestDirectory[] = []): GuestReach {
  const isMapped = (uid: number): boolean => idmap.some((range) => range.kind !== 'gid' && hasHostId(range, uid));
  const disks = mounts.flatMap((mount): GuestDirectory[] => {
    const { made, source, isFile, shiftsIfPossible } = mount;
    const options = optionsOf(mount);
    if (isFile || options.flags.has('ro') || (made !== undefined && made.kind !== 'part')) return [];
    const isShifted = options.idmap !== undefined || shiftsIfPossible === true;
    return [{ path: made === undefined ? source : join(made.directory, made.path), isGuest: isShifted ? anyUser : isMapped }];
  });
  return {
    directories: idmap.length === 0 ? more : [{ path: rootfsPath, isGuest: anyUser }, ...disks, ...more],
    isOnlyGuest: (uid) => hasHostId(largestRange(idmap, 'uid'), uid),
  };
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
