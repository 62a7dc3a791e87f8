import type { KeyTexts } from '@incus/api/values/key-text.js';
import { BACKUP_TEXTS } from '@incus/api/values/backup-keys.js';

/** Description and default of each volume key that all drivers have. Undefined: the key is accepted and has no effect. */
export const VOLUME_TEXTS: KeyTexts = {
  'initial.gid': ['Group that owns a new volume.', '`0`'],
  'initial.mode': ['Permissions of a new volume.', '`711`'],
  'initial.uid': ['User who owns a new volume.', '`0`'],
  'security.shared': ['Lets several VMs use a block volume at the same time.', '`false`'],
  'security.shifted': undefined,
  'security.unmapped': ['Containers see the host ids of files.', '`false`'],
  size: ['Size of the volume.', 'no limit; 10GiB for a disk'],
  'snapshots.expiry': ['Age at which new snapshots are deleted, such as `2w` or `1d 12H`.', 'never'],
  'snapshots.expiry.manual': ['Replaces `snapshots.expiry` for snapshots that are taken by hand.', '`snapshots.expiry`'],
  'snapshots.pattern': ['Name of snapshots that are created without one: a template with `%d` or `{{ creation_date }}`.', '`snap%d`'],
  ...BACKUP_TEXTS,
  'snapshots.schedule': ['Schedule for automatic snapshots: a cron expression, or `@hourly`, `@daily` and so on.', 'never'],
};

/** Description and default of each pool key that several drivers have. */
export const POOL_TEXTS: KeyTexts = {
  'rsync.bwlimit': ['Maximum rate of copies between servers, in bytes a second.', 'no limit'],
  'rsync.compression': ['Compresses copies between servers.', '`true`'],
  size: ['Size of the file that holds the pool.', 'a fifth of the free space, 5GiB to 30GiB'],
  source: [
    'Backing store of the pool: a directory, a disk, a ZFS pool or dataset, or a volume group, depending on the driver.',
    'chosen by the server',
  ],
  'source.wipe': ['Erases the disk when the pool is created.', '`false`'],
  'volatile.initial_source': ['The `source` that the pool was created with.'],
};
