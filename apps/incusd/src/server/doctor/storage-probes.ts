import { failure, type Outcome, probePrograms, type Probes, warning } from '@incus/drivers/host/host-check.js';
import { hasModule, type KernelModule, probeModules } from '@incus/drivers/host/module-check.js';

/** What the daemon knows about its storage drivers. */
export interface StorageUse {
  /** The drivers that it found when it started. */
  readonly available: readonly string[];
  /** The drivers that have a pool. */
  readonly used: readonly string[];
}

export function storageProbes({ available, used }: StorageUse): Probes {
  const driver = (name: string, programs: readonly string[], module: KernelModule) => async (): Promise<Outcome> => {
    const lacking = used.includes(name) ? failure : warning;
    const tools = await probePrograms(programs, `Pools of the driver "${name}"`, lacking);
    if (tools.status !== 'ok') return tools;
    // ZFS is no part of the kernel's own modules.
    if (name === 'zfs' && !(await hasModule('zfs', 'ZFS')))
      return lacking('The kernel lacks the module zfs', 'Install the package "zfs-dkms" and the headers of the running kernel');
    const modules = await probeModules([module], lacking);
    if (modules.status !== 'ok') return modules;
    return available.includes(name) ? tools : lacking('The driver was not usable when the daemon started', 'Restart incusd');
  };
  return {
    rsync: () => probePrograms(['rsync'], 'Copies and moves of volumes', failure),
    btrfs: driver('btrfs', ['btrfs', 'mkfs.btrfs'], ['btrfs', 'BTRFS_FS', 'btrfs pools']),
    lvm: driver('lvm', ['lvm'], ['dm_mod', 'BLK_DEV_DM', 'LVM pools']),
    'lvm-thin': async () => {
      const tools = await probePrograms(['thin_check'], 'Thin LVM pools');
      return tools.status === 'ok' ? probeModules([['dm_thin_pool', 'DM_THIN_PROVISIONING', 'thin LVM pools']]) : tools;
    },
    zfs: driver('zfs', ['zfs', 'zpool'], ['zfs', 'ZFS', 'ZFS pools']),
    loop: () => probeModules([['loop', 'BLK_DEV_LOOP', 'pools in a file']]),
    ext4: () => probePrograms(['mkfs.ext4', 'resize2fs'], 'Volumes with ext4'),
    xfs: () => probePrograms(['mkfs.xfs'], 'Volumes with XFS'),
  };
}
