import { anything, isBool, isUint32, optional } from '@incus/api/values/value-checks.js';
import { FILE_SYSTEM_RULES, FILE_SYSTEM_TEXTS } from '../block/file-systems.js';
import { cephName } from '../ceph/ceph-keys.js';
import type { DriverKeys } from '../driver.js';
import { admin } from '@incus/api/values/key-rules.js';

export const RBD_POOL_KEYS: DriverKeys = {
  rules: {
    source: admin(cephName),
    'ceph.cluster_name': admin(cephName),
    'ceph.osd.data_pool_name': admin(cephName),
    'ceph.osd.force_reuse': admin(optional(isBool)),
    'ceph.osd.pg_num': admin(optional(isUint32)),
    'ceph.osd.pool_name': admin(cephName),
    'ceph.rbd.clone_copy': admin(optional(isBool)),
    'ceph.rbd.du': admin(optional(isBool)),
    'ceph.rbd.features': admin((value) => (/^[a-z, -]*$/.test(value) ? undefined : 'Name features of RBD, separated by commas')),
    'ceph.user.name': admin(cephName),
    'volatile.pool.pristine': admin(anything),
  },
  texts: {
    source: ['Name of the OSD pool. It is created if it is missing.', 'name of the pool'],
    'ceph.cluster_name': ['Name of the Ceph cluster, whose configuration is `/etc/ceph/NAME.conf`.', '`ceph`'],
    'ceph.osd.data_pool_name': ['OSD pool for the data of new volumes, such as one with erasure coding.'],
    'ceph.osd.force_reuse': ['Uses an OSD pool that a different server or cluster uses, too.', '`false`'],
    'ceph.osd.pg_num': ['Number of placement groups of a new OSD pool.', '`32`'],
    'ceph.osd.pool_name': ['The same as `source`, for all members.', 'name of the pool'],
    'ceph.rbd.clone_copy': ['Makes copies as clones, which share the blocks of their source.', '`true`'],
    'ceph.rbd.du': ['Reports the usage of disks, by `rbd du`.', '`true`'],
    'ceph.rbd.features': ['Features of new RBD images, separated by commas.', '`layering`'],
    'ceph.user.name': ['Ceph user, without `client.`.', '`admin`'],
    'volatile.pool.pristine': ['Whether no other server used the OSD pool before.'],
  },
};

export const RBD_VOLUME_KEYS: DriverKeys = { rules: FILE_SYSTEM_RULES, texts: FILE_SYSTEM_TEXTS };
