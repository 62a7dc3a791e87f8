import { join } from 'node:path';
import { realpath } from '../../host/lanes/files.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import { isBelow, type MountSpec } from '../spec/mount.js';
import { mountPointsIn } from './host-paths.js';

/**
 * LXC makes the mounts that it has to map after all others, so such a mount would hide the others below it, or their mount points.
 * @returns The mounts, in which each of those is replaced by one with a source to stage, which has the ID map already.
 */
export function withMappedParents({ key, idmap, mounts }: ContainerSpec, devicesDir: string): Promise<MountSpec[]> {
  const mapped = async (mount: MountSpec, index: number): Promise<MountSpec> => {
    if (!mount.idmapped || !mounts.some((other) => isBelow(other, mount))) return mount;
    const directory = await realpath(mount.source);
    const below = mount.recursive ? await mountPointsIn(directory) : [];
    return {
      ...mount,
      idmapped: false,
      source: join(devicesDir, key, `mapped.${index}`),
      made: { kind: 'part', directory, path: '.', tree: { below, idmap, readonly: mount.readonly } },
    };
  };
  return Promise.all(mounts.map(mapped));
}
