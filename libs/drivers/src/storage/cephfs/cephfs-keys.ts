import { anything, type Check, isBool, isUint32, optional } from '@incus/api/values/value-checks.js';
import { cephName } from '../ceph/ceph-keys.js';
import type { Config } from '../contract/specs.js';
import type { DriverKeys } from '../driver.js';
import { admin } from '@incus/api/values/key-rules.js';

/** A directory in a CephFS file system. */
export interface CephfsPlace {
  readonly fileSystem: string;
  /** Absolute. */
  readonly path: string;
}

/** @param text `FILESYSTEM` or `FILESYSTEM/PATH`. */
export function parsePlace(text: string): CephfsPlace {
  const [fileSystem = '', ...steps] = text.split('/');
  return { fileSystem, path: `/${steps.filter((step) => step !== '').join('/')}` };
}

export const cephfsPlace: Check = (value) => {
  const { fileSystem, path } = parsePlace(value);
  if (fileSystem === '') return 'Begin with the name of the file system, as in "FILESYSTEM/PATH"';
  return (
    cephName(fileSystem) ?? (/\/\.\.?(\/|$)|\p{Cc}/u.test(path) ? 'The path cannot contain ".", ".." or control characters' : undefined)
  );
};

/** In a cluster `source` is a key of each member, and `cephfs.path` one of all. */
export const sourceOf = (config: Config): string => config['cephfs.path'] || config['source'] || '';

/** The keys that describe a file system that is to be created. */
export const CREATION_KEYS = ['cephfs.create_missing', 'cephfs.osd_pg_num', 'cephfs.meta_pool', 'cephfs.data_pool'] as const;

export const CEPHFS_POOL_KEYS: DriverKeys = {
  rules: {
    source: admin(optional(cephfsPlace)),
    'cephfs.cluster_name': admin(cephName),
    'cephfs.create_missing': admin(optional(isBool)),
    'cephfs.data_pool': admin(cephName),
    'cephfs.fscache': admin(optional(isBool)),
    'cephfs.meta_pool': admin(cephName),
    'cephfs.osd_pg_num': admin(optional(isUint32)),
    'cephfs.path': admin(optional(cephfsPlace)),
    'cephfs.user.name': admin(cephName),
    'volatile.pool.pristine': admin(anything),
  },
  texts: {
    source: ['The file system, or an empty directory in it: `FILESYSTEM/PATH`. The directory is created if it is missing.'],
    'source.wipe': undefined,
    'cephfs.cluster_name': ['Name of the Ceph cluster, whose configuration is `/etc/ceph/NAME.conf`.', '`ceph`'],
    'cephfs.create_missing': ['Creates the file system, and its OSD pools if they are missing.', '`false`'],
    'cephfs.data_pool': ['OSD pool for the data of a new file system.'],
    'cephfs.fscache': ['Caches files on a local disk, by `cachefilesd`. Applies at the next mount.', '`false`'],
    'cephfs.meta_pool': ['OSD pool for the metadata of a new file system.'],
    'cephfs.osd_pg_num': ['Number of placement groups of new OSD pools.', '`32`'],
    'cephfs.path': ['The same as `source`, for all members.'],
    'cephfs.user.name': ['Ceph user, without `client.`. Applies at the next mount.', '`admin`'],
    'volatile.pool.pristine': ['Kept for pools of Incus and LXD. It has no effect.'],
  },
};
