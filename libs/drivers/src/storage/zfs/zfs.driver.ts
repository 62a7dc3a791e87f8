import { ifPresent } from '../../host/files/if-present.js';
import type { DriverOptions, StorageDriverDefinition } from '../driver.js';
import { probeDriver } from '../programs/driver-probe.js';
import { runIfInstalled } from '../programs/programs.js';
import { TreeDriver } from '../tree-driver/tree.driver.js';
import { TreeCopier } from '../trees/tree-copy.js';
import { ZfsBackEnd } from './zfs-back-end.js';
import { ZFS_POOL_KEYS, ZFS_VOLUME_KEYS } from './zfs-keys.js';
import { ZfsStreams } from './zfs-streams.js';
import { IN_LOOP_FILE, ON_DISK, onExisting } from '../config/pool-sources.js';
import { readFile } from '../../host/lanes/files.js';

const MODULE_ADVICE = 'Install the package "zfs-dkms" and the headers of the running kernel';

/** Pools on ZFS, with the same datasets and send streams as stock Incus. */
export const ZFS: StorageDriverDefinition = {
  name: 'zfs',
  remote: false,
  guide: {
    label: 'ZFS',
    summary: 'Instant snapshots and copies, size limits and compression.',
    rank: 10,
    sources: [
      ON_DISK,
      IN_LOOP_FILE,
      onExisting('An existing ZFS pool, or several disks', 'An empty ZFS pool or dataset, or such as mirror=/dev/sdb,/dev/sdc.'),
    ],
    deletion: 'Its ZFS pool or dataset is destroyed, also one that existed before. A loop file is deleted.',
  },
  poolKeys: ZFS_POOL_KEYS,
  volumeKeys: ZFS_VOLUME_KEYS,
  capabilities: () => ({ shared: false, cachesImages: true, listsImages: true }),
  requires: { tools: ['zpool', 'zfs'], quote: "'", module: 'zfs' },
  probes: (use) => ({ zfs: () => probeDriver(use, ['zfs', 'zpool'], ['zfs', 'ZFS', 'ZFS pools'], MODULE_ADVICE) }),
  load: async (options) => {
    if ((await runIfInstalled(['zfs', 'version'], options.onProblem)) === undefined) return undefined;
    let version = await moduleVersion();
    if (version === undefined) {
      await runIfInstalled(['modprobe', 'zfs'], options.onProblem);
      version = await moduleVersion();
    }
    return version === undefined ? undefined : zfsDriver(version.trim(), options);
  },
};

/** @param version The version of the kernel module. */
export const zfsDriver = (version: string, options: DriverOptions): TreeDriver =>
  new TreeDriver(ZFS, new ZfsBackEnd(version, new TreeCopier(options.copier)), options, (parts) => new ZfsStreams(parts));

const moduleVersion = (): Promise<string | undefined> => ifPresent(readFile('/sys/module/zfs/version', 'utf8'));
