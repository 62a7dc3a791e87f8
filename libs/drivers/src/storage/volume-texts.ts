import type { KeyTexts } from '@incus/api/values/key-text.js';

/**
 * What each key of a custom volume does and what holds while neither the volume nor its pool says anything. Undefined: it changes
 * nothing here.
 */
export const VOLUME_TEXTS: KeyTexts = {
  'block.filesystem': ['File system of the volume: `ext4`, `xfs` or `btrfs`.', '`ext4`'],
  'block.mount_options': ['Options with which the file system is mounted.', '`discard`'],
  'initial.gid': ['Group that owns a new volume.', '`0`'],
  'initial.mode': ['Permissions of a new volume.', '`711`'],
  'initial.uid': ['User who owns a new volume.', '`0`'],
  'lvm.stripes': ['Number of disks over which a volume outside of a thin pool is spread.', '`1`'],
  'lvm.stripes.size': ['Size of the pieces that each disk gets in turn.', 'chosen by LVM'],
  'security.shared': undefined,
  'security.shifted': undefined,
  'security.unmapped': ['Containers see the host ids of files.', '`false`'],
  size: ['Size of the volume.', 'no limit; 10GiB for a disk'],
  'snapshots.expiry': ['Age at which new snapshots are deleted, such as `2w` or `1d 12H`.', 'never'],
  'snapshots.pattern': ['Name of snapshots that are created without one: a template with `%d` or `{{ creation_date }}`.', '`snap%d`'],
  'snapshots.schedule': ['Schedule for automatic snapshots: a cron expression, or `@hourly`, `@daily` and so on.', 'never'],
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
};

/** What each key of a pool does; `volume.*` presets the keys of its volumes. */
export const POOL_TEXTS: KeyTexts = {
  'btrfs.mount_options': ['Options with which the file system is mounted.', '`user_subvol_rm_allowed`'],
  'dir.shared': ['Declares that all members of the cluster share the folder, as on CephFS.', '`false`'],
  'lvm.metadata_size': ['Size of the metadata area of a new physical volume.', 'chosen by LVM'],
  'lvm.thinpool_metadata_size': ['Size of the metadata of a new thin pool. An existing thin pool keeps its size.', 'chosen by LVM'],
  'lvm.thinpool_name': ['Name of the thin pool.', '`IncusThinPool`'],
  'lvm.use_thinpool': ['Keeps volumes in a thin pool, where copies are made at once.', '`true`'],
  'lvm.vg.force_reuse': ['Uses a volume group that holds something else, too.', '`false`'],
  'lvm.vg_name': ['Name of the volume group.', 'name of the pool'],
  'rsync.bwlimit': ['Maximum rate of copies between servers, in bytes a second.', 'no limit'],
  'rsync.compression': ['Compresses copies between servers.', '`true`'],
  size: ['Size of the file that holds the pool.', 'a fifth of the free space, 5GiB to 30GiB'],
  source: [
    'Where the pool is: a folder, a disk, a ZFS pool or dataset, or a volume group, as far as the driver can use it.',
    'chosen by the server',
  ],
  'source.wipe': ['Erases the disk when the pool is created.', '`false`'],
  'volatile.initial_source': ['The `source` that the pool was created with.'],
  'zfs.clone_copy': ['Copies share what they have in common with their source. `false` makes whole ones.', '`true`'],
  'zfs.export': ['Exports the ZFS pool when the storage pool is unmounted.', '`true`'],
  'zfs.pool_name': ['Name of the ZFS pool or dataset.', 'name of the pool'],
};
