import { anything, isBool, isSize, oneOf, optional } from '@incus/api/values/value-checks.js';
import { notImplemented } from '@incus/base/fault.js';
import type { DriverKeys } from '../driver.js';
import { LVM_VOLUME_KEYS } from '../lvm/lvm-keys.js';
import { admin, safe } from '@incus/api/values/key-rules.js';

export const LVMCLUSTER_POOL_KEYS: DriverKeys = {
  rules: {
    size: admin(optional((value) => (value === 'max' ? undefined : isSize(value)))),
    'lvm.metadata_size': admin(optional(isSize)),
    'lvm.vg_name': admin(anything),
  },
  texts: {
    size: ['Size that Incus recorded before the pool was migrated. It cannot be set: the pool grows with its volume group.'],
    source: ['A disk that all members see, or the name of an empty shared volume group.'],
    'lvm.metadata_size': ['Size of the metadata area of a new physical volume.', '`16MiB`'],
    'lvm.vg_name': ['Name of the volume group.', 'name of the pool'],
  },
};

export const LVMCLUSTER_VOLUME_KEYS: DriverKeys = {
  rules: {
    ...LVM_VOLUME_KEYS.rules,
    'block.type': safe(
      optional((value) => {
        if (value === 'qcow2') throw notImplemented('qcow2 disks in lvmcluster pools');
        return oneOf('raw', 'qcow2')(value);
      }),
    ),
    'lvmcluster.remove_snapshots': safe(optional(isBool)),
  },
  texts: {
    ...LVM_VOLUME_KEYS.texts,
    'block.type': ['Format of a disk. Only `raw` is available.', '`raw`'],
    'lvmcluster.remove_snapshots': ['Allows a restore to delete newer snapshots. No restore needs that here.', '`false`'],
  },
};
