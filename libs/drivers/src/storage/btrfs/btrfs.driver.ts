import { anything, isSize, oneLine, optional } from '@incus/api/values/value-checks.js';
import type { DriverOptions, StorageDriverDefinition } from '../driver.js';
import { probeDriver } from '../programs/driver-probe.js';
import { runIfInstalled } from '../programs/programs.js';
import { TreeDriver } from '../tree-driver/tree.driver.js';
import { TreeCopier } from '../trees/tree-copy.js';
import { BtrfsBackEnd } from './btrfs-back-end.js';
import { BtrfsStreams } from './btrfs-streams.js';
import { admin, safe } from '@incus/api/values/key-rules.js';
import { IN_LOOP_FILE, ON_DISK, onExisting } from '../config/pool-sources.js';

/**
 * Pools on btrfs. A volume is a subvolume, and a snapshot is a read-only one. An image is unpacked once into a read-only subvolume, and
 * instances are snapshots of it. So a copy takes the same time whatever it holds, and is transferred as a send stream.
 */
export const BTRFS: StorageDriverDefinition = {
  name: 'btrfs',
  remote: false,
  guide: {
    label: 'Btrfs',
    summary: 'Instant snapshots and copies, and size limits.',
    rank: 20,
    sources: [ON_DISK, IN_LOOP_FILE, onExisting('A directory on btrfs, or a partition', 'A partition is formatted.')],
    deletion: 'A loop file is deleted. A disk keeps its emptied file system, and a directory stays.',
  },
  poolKeys: {
    rules: { size: admin(optional(isSize)), 'btrfs.create_options': admin(oneLine), 'btrfs.mount_options': admin(anything) },
    texts: {
      'btrfs.create_options': ['Arguments for `mkfs.btrfs` when the pool is created on a loop file or disk, separated by spaces.'],
      'btrfs.mount_options': ['Options with which the file system is mounted.', '`user_subvol_rm_allowed`'],
    },
  },
  volumeKeys: {
    rules: {
      'btrfs.compression': safe(
        optional((value) =>
          /^(none|no|lzo|(zlib|zstd)(:\d{1,2})?)$/.test(value) ? undefined : `Unsupported compression algorithm ${JSON.stringify(value)}`,
        ),
      ),
    },
    texts: {
      'btrfs.compression': [
        'Compression of new files: `zstd`, `lzo`, `zlib` or `none`. Existing directories keep their setting.',
        'as in `btrfs.mount_options`',
      ],
    },
  },
  capabilities: () => ({ shared: false, cachesImages: true, listsImages: true }),
  requires: { tools: ['btrfs'] },
  probes: (use) => ({ btrfs: () => probeDriver(use, ['btrfs', 'mkfs.btrfs'], ['btrfs', 'BTRFS_FS', 'btrfs pools']) }),
  load: async (options) => {
    const answer = await runIfInstalled(['btrfs', 'version'], options.onProblem);
    const version = /^btrfs-progs v(\S+)/m.exec(answer?.stdout ?? '')?.[1];
    return version === undefined ? undefined : btrfsDriver(version, options);
  },
};

/** @param version The version of btrfs-progs. */
export const btrfsDriver = (version: string, options: DriverOptions): TreeDriver =>
  new TreeDriver(BTRFS, new BtrfsBackEnd(version, new TreeCopier(options.copier)), options, (parts) => new BtrfsStreams(parts));
