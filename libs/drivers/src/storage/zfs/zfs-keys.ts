import { parseByteSize } from '@incus/api/values/units.js';
import { anything, type Check, isBool, isSize, optional } from '@incus/api/values/value-checks.js';
import { FILE_SYSTEM_RULES, FILE_SYSTEM_TEXTS } from '../block/file-systems.js';
import type { DriverKeys } from '../driver.js';
import { GUARDED_VOLUME_RULES } from '@incus/api/values/volume-guards.js';
import { admin, safe } from '@incus/api/values/key-rules.js';

const MIN_BLOCK_BYTES = 512;
const MAX_BLOCK_BYTES = 16 * 1024 ** 2;

const isBlockSize: Check = (value) => {
  const bytes = parseByteSize(value);
  const isPower = bytes > 0 && Number.isInteger(Math.log2(bytes));
  return isPower && bytes >= MIN_BLOCK_BYTES && bytes <= MAX_BLOCK_BYTES
    ? undefined
    : 'Value should be between 512B and 16MiB, and be power of 2';
};

export const ZFS_POOL_KEYS: DriverKeys = {
  rules: {
    size: admin(optional(isSize)),
    'zfs.clone_copy': admin(optional((value) => (value === 'rebase' ? undefined : isBool(value)))),
    'zfs.export': admin(optional(isBool)),
    'zfs.pool_name': admin(anything),
  },
  texts: {
    'zfs.clone_copy': ['Copies share what they have in common with their source. `false` makes whole ones.', '`true`'],
    'zfs.export': ['Exports the ZFS pool when the storage pool is unmounted.', '`true`'],
    'zfs.pool_name': ['Name of the ZFS pool or dataset.', 'name of the pool'],
  },
};

export const ZFS_VOLUME_KEYS: DriverKeys = {
  rules: {
    ...FILE_SYSTEM_RULES,
    'zfs.block_mode': safe(optional(isBool)),
    'zfs.blocksize': safe(optional(isSize, isBlockSize)),
    'zfs.delegate': GUARDED_VOLUME_RULES['zfs.delegate'],
    'zfs.remove_snapshots': safe(optional(isBool)),
    'zfs.reserve_space': safe(optional(isBool)),
    'zfs.use_refquota': safe(optional(isBool)),
  },
  texts: {
    ...FILE_SYSTEM_TEXTS,
    'zfs.block_mode': ['Makes the volume a ZFS volume with the file system `block.filesystem`, instead of a dataset.', '`false`'],
    'zfs.blocksize': [
      'Block size, a power of two from 512B to 16MiB. ZFS volumes use at most 128KiB and cannot change it.',
      '`128KiB`; `16KiB` for ZFS volumes',
    ],
    'zfs.delegate': ['Lets unprivileged containers manage the dataset with `zfs`. Needs ZFS 2.2.', '`false`'],
    // Any snapshot can be restored, and none has to go for that.
    'zfs.remove_snapshots': undefined,
    'zfs.reserve_space': ['Reserves the size of the volume in the pool.', '`false`'],
    'zfs.use_refquota': ['Snapshots do not count towards the size.', '`false`'],
  },
};
