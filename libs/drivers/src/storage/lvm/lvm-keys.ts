import { anything, isBool, isSize, isUint32, optional } from '@incus/api/values/value-checks.js';
import { FILE_SYSTEM_RULES, FILE_SYSTEM_TEXTS } from '../block/file-systems.js';
import type { DriverKeys } from '../driver.js';
import { admin, safe } from '@incus/api/values/key-rules.js';

export const LVM_POOL_KEYS: DriverKeys = {
  rules: {
    size: admin(optional(isSize)),
    'lvm.metadata_size': admin(optional(isSize)),
    'lvm.thinpool_metadata_size': admin(optional(isSize)),
    'lvm.thinpool_name': admin(anything),
    'lvm.use_thinpool': admin(optional(isBool)),
    'lvm.vg.force_reuse': admin(optional(isBool)),
    'lvm.vg_name': admin(anything),
  },
  texts: {
    'lvm.metadata_size': ['Size of the metadata area of a new physical volume.', 'chosen by LVM'],
    'lvm.thinpool_metadata_size': ['Size of the metadata of a new thin pool. An existing thin pool keeps its size.', 'chosen by LVM'],
    'lvm.thinpool_name': ['Name of the thin pool.', '`IncusThinPool`'],
    'lvm.use_thinpool': ['Keeps volumes in a thin pool, where copies are made at once.', '`true`'],
    'lvm.vg.force_reuse': ['Uses a volume group that holds something else, too.', '`false`'],
    'lvm.vg_name': ['Name of the volume group.', 'name of the pool'],
  },
};

export const LVM_VOLUME_KEYS: DriverKeys = {
  rules: {
    ...FILE_SYSTEM_RULES,
    'lvm.stripes': safe(optional(isUint32)),
    'lvm.stripes.size': safe(optional(isSize)),
  },
  texts: {
    ...FILE_SYSTEM_TEXTS,
    'lvm.stripes': ['Number of disks over which a volume outside of a thin pool is spread.', '`1`'],
    'lvm.stripes.size': ['Size of the pieces that each disk gets in turn.', 'chosen by LVM'],
  },
};
