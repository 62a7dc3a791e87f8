/** The size of a btrfs volume does not count the subvolumes in it, so the containers of a restricted project cannot make any. */
import { isRestrictedProject } from '@incus/api/projects/project-restrictions.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { findProject } from '@incus/db/repositories/projects/projects.repository.js';
import { poolDrivers } from '@incus/db/repositories/storage/guest-trees.repository.js';
import type { View } from '@incus/db/store/store.js';

/** BTRFS_IOC_SNAP_CREATE, SUBVOL_CREATE, and their second versions. With ENOTTY, programs make a directory as on other file systems. */
const DENIED = ['01', '0e', '17', '18'].map((number) => `ioctl errno 25 [1,0x94${number},SCMP_CMP_MASKED_EQ,0xffff]`);

/** Any btrfs pool counts, because a running container can get a disk but no new filter. */
export function withoutSubvolumes(view: View, project: string, config: Readonly<ConfigMap>): Readonly<ConfigMap> {
  if (!isRestrictedProject(findProject(view, project)?.config ?? {}) || ![...poolDrivers(view).values()].includes('btrfs')) return config;
  const own = config['security.syscalls.deny'] || config['security.syscalls.blacklist'] || '';
  // The tenant's lines come last, because they can begin the section of one architecture.
  return { ...config, 'security.syscalls.deny': [...DENIED, own].join('\n') };
}
