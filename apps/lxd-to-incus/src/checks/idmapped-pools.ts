import { release } from 'node:os';
import { isTrue } from '@incus/api/values/go-text.js';
import { messageOf } from '@incus/base/fault.js';
import { listInstances } from '@incus/db/repositories/instances/instances.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import { sharedDriverOf } from '@incus/db/repositories/storage/remote-volumes.js';
import { listStorageVolumes, type StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { View } from '@incus/db/store/store.js';
import { idmappedMountsAdvice, withoutIdmappedMounts } from '@incus/drivers/host/disks/idmapped-mounts.js';
import { isAtLeast } from '@incus/drivers/instance/qemu/host/qemu-version.js';
import type { PoolSpec } from '@incus/drivers/storage/contract/specs.js';
import { fileSystemOf } from '@incus/drivers/storage/block/file-systems.js';
import { isMountPoint } from '@incus/drivers/storage/block/mounted-places.js';
import { specOf } from '@incus/incusd-app/storage/core/volume-names.js';
import { type Finding, obstacle } from '@incus/db/takeover/finding.js';
import { REMOTE_DRIVERS } from '@incus/api/storage/storage-pool.js';

/**
 * An obstacle if unprivileged containers use a pool without idmapped mounts: the source shifts their files, and we do not.
 * @param pool With the path at which its files are now. @param version Of its driver.
 */
export async function idmapFindings(view: View, pool: PoolSpec, version: string, nodeId: number, sidecar: string): Promise<Finding[]> {
  const volumes = mappedVolumes(view, pool.name, nodeId);
  if (volumes.length === 0) return [];
  const about = `storage pool "${pool.name}"`;
  const what = 'is used by unprivileged containers';
  const fileSystems = new Set(volumes.map((volume) => fileSystemIn(pool, volume)));
  const canTry = pool.driver === 'dir' || (pool.driver === 'btrfs' && (await isMountPoint(pool.path)));
  if (!canTry) {
    const needed = new Set([...fileSystems].flatMap((fileSystem) => missingVersions(fileSystem, release(), version)));
    if (needed.size === 0) return [];
    return [obstacle(about, `${what}, and has no idmapped mounts`, `Upgrade to ${[...needed].join(' and ')} or later`)];
  }
  try {
    const fileSystem = await withoutIdmappedMounts(sidecar, pool.path);
    return fileSystem === undefined ? [] : [obstacle(about, `${what}, and ${idmappedMountsAdvice(fileSystem)}`, '')];
  } catch (error) {
    return [obstacle(about, `${what}, which need idmapped mounts (Linux 5.12 or later): ${messageOf(error)}`, '')];
  }
}

/** What a file system that is not mounted lacks for idmapped mounts. @param zfs Version of its module. */
export function missingVersions(fileSystem: string, kernel: string, zfs: string): string[] {
  const [major, minor] = fileSystem === 'cephfs' ? [6, 7] : [5, fileSystem === 'btrfs' ? 15 : 12];
  return [
    ...(isAtLeast(kernel, major, minor) ? [] : [`Linux ${major}.${minor}`]),
    ...(fileSystem !== 'zfs' || isAtLeast(zfs, 2, 2) ? [] : ['ZFS 2.2']),
  ];
}

const fileSystemIn = (pool: PoolSpec, volume: StorageVolumeRecord): string =>
  ['lvm', 'lvmcluster', 'ceph'].includes(pool.driver) || isTrue(volume.config['zfs.block_mode'])
    ? fileSystemOf(pool, specOf(volume))
    : pool.driver;

/** Root volumes and custom volumes of this member's unprivileged containers. */
function mappedVolumes(view: View, pool: string, nodeId: number): StorageVolumeRecord[] {
  const used = new Set<string>();
  for (const { type, name, project, nodeId: owner, expandedConfig, expandedDevices } of listInstances(view, undefined)) {
    if (type !== 'container' || owner !== nodeId || isTrue(expandedConfig['security.privileged'])) continue;
    used.add(`container/${project}/${name}`);
    for (const device of Object.values(expandedDevices))
      if (device['pool'] === pool)
        used.add(`custom/${effectiveProject(view, project, 'storage.volumes')}/${device['source']?.split('/')[0]}`);
  }
  const isRemote = REMOTE_DRIVERS.includes(sharedDriverOf(view, pool) ?? '');
  return listStorageVolumes(view, pool).filter(
    ({ type, project, name, contentType, config, nodeId: owner = nodeId }) =>
      (isRemote || owner === nodeId) &&
      used.has(`${type}/${project}/${name}`) &&
      contentType === 'filesystem' &&
      !isTrue(config['security.unmapped']),
  );
}
