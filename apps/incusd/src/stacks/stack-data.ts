import { allowedDiskParent, blocks, isRestrictedProject, restriction } from '@incus/api/projects/project-restrictions.js';
import { PATH_VOLUME_KEYS, type PathVolume, type StackData } from '@incus/api/server/stack-data.js';
import { findStack } from '@incus/db/repositories/stacks/stacks.repository.js';
import { jobPathsOf } from '@incus/db/repositories/stacks/stack-revisions.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { findVolumeById } from '@incus/db/repositories/storage/storage-volume-rows.js';
import type { View } from '@incus/db/store/store.js';
import type { Caller } from '../core/access/caller.js';
import { mayHandleFiles } from '../projects/stacks/file-rights.js';
import { type StackVolume, volumesOfStack } from '../projects/stacks/moved-volumes.js';
import { mayRequest } from '../projects/stacks/request-rights.js';
import { disksOfService, serviceNameOf } from '../projects/stacks/stack-layout.js';
import type { Service } from '../projects/stacks/stack-services.js';

/** What a client needs to leave the data of a stack where it is. @param services Those that the caller may see. */
export function stackDataOf(view: View, caller: Caller, set: string, services: readonly Service[]): StackData {
  const { project } = caller;
  const names = services.map(({ instance }) => serviceNameOf(instance));
  const hasFiles = mayHandleFiles(view, caller, set);
  const written = hasFiles ? findStack(view, project, set)?.written : undefined;
  const remembered = Object.values(written ?? {}).flatMap(({ protection }) => protection?.disks ?? []);
  const { config } = getProject(view, project);
  const restricted = isRestrictedProject(config);
  const hasHostPaths = restriction(config, 'restricted.devices.disk') === 'allow';
  return {
    restricted,
    blocks_low_level: blocks(config, 'restricted.containers.lowlevel'),
    blocks_time_zone: restricted && (!hasHostPaths || allowedDiskParent(config, '/etc/localtime') === undefined),
    disks: [
      ...services.flatMap(({ instance }) => disksOfService(instance)),
      ...remembered.filter(({ service }) => !names.includes(service)),
    ],
    job_paths: hasFiles ? jobPathsOf(view, project, set) : [],
    volumes: volumesOfStack(view, project, set)
      .filter((volume) => mayRequest(view, caller, 'GET', volume))
      .flatMap((volume) => pathVolumeOf(view, volume) ?? []),
  };
}

function pathVolumeOf(view: View, { id, pool, name }: StackVolume): PathVolume | undefined {
  const config = findVolumeById(view, id)?.config ?? {};
  const path = config[PATH_VOLUME_KEYS.path];
  if (path === undefined) return undefined;
  return {
    pool,
    name,
    path,
    file: config[PATH_VOLUME_KEYS.file] ?? '',
    digest: config[PATH_VOLUME_KEYS.digest] ?? '',
    filled: config[PATH_VOLUME_KEYS.filling] === undefined,
  };
}
