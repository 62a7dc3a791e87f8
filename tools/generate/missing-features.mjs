/** What each 501 of the source means to a user. `npm run gen` fails unless this list and the source agree (`not-implemented.mjs`). */

/** @typedef {import('./not-implemented.mjs').Claim} Claim */

/** @type {readonly (Claim & { area: string, feature: string, instead: string })[]} */
export const MISSING_FEATURES = [
  {
    area: 'Containers',
    feature: 'Live migration to a server outside the cluster',
    instead: 'Use `--stateless`. Between members a container [keeps its memory](../instances/container-memory.md)',
    messages: ['live migration of containers'],
  },
  {
    area: 'Containers',
    feature: 'Migration and backups of containers whose files have shifted owners, as on stock servers without idmapped mounts',
    instead: 'Publish the container there as an image, and import that here',
    messages: ['migration of containers whose files', 'backups of containers whose files'],
  },
  {
    area: 'Instances',
    feature: '[Detached commands](../instances/detached-commands.md) in VMs',
    instead: 'Run the command with `systemd-run` in the guest',
    messages: ['detached commands in virtual machines'],
  },
  {
    area: 'Instances',
    feature: 'Single files from the [backup](../protection/backups.md) of a VM',
    instead: 'Restore the VM under another name, or pull `/root.img`',
    messages: ['single files from the backup of a disk'],
  },
  {
    area: 'Instances',
    feature: 'AMD SEV and the other [instance keys below](#keys-and-devices)',
    instead: 'Unset the key',
    messages: ['configuration key'],
  },
  {
    area: 'Devices',
    feature: 'MIG GPUs, TPMs in containers, hardware acceleration of OVN NICs and the other [devices below](#keys-and-devices)',
    instead: 'Pass through whole GPUs, pass device nodes with `unix-char`, or use a NIC with `nictype=sriov`',
    files: ['device-config.ts'],
  },
  {
    area: 'Devices',
    feature: '`gputype=native-context`',
    instead: 'Pass through a whole GPU',
    messages: ['native-context gpu'],
  },
  {
    area: 'Devices',
    feature: 'Disks with a `ceph:` source',
    instead: 'Mount the file system on the host, and share that directory',
    messages: ['disk source'],
  },
  {
    area: 'VMs',
    feature: 'Disk images of the host in projects with restricted disk paths',
    instead: 'Import them as volumes',
    messages: ['disk images of the host'],
  },
  {
    area: 'VMs',
    feature: '`io.bus=9p` together with `raw.idmap`, for a `cephfs:` source, or for a subdirectory of a volume or of a restricted path',
    instead: 'Share the directory with virtiofs',
    messages: ['io.bus=9p'],
  },
  {
    area: 'Networks',
    feature: 'DNS records of rare types, such as `LOC` and `SVCB`',
    instead: 'Serve them from a different DNS server',
    messages: ['DNS records of type'],
  },
  {
    area: 'Storage',
    feature: '`block.type=qcow2` and the pool key `size` on [`lvmcluster`](../storage/shared-lvm.md)',
    instead: 'Raw disks have snapshots too. Grow the volume group with `pvresize` or `vgextend`',
    messages: ['qcow2 disks in lvmcluster pools', 'changing the size of an lvmcluster pool'],
  },
  {
    area: 'Storage',
    feature:
      '`storage.images_volume` and `storage.backups_volume` on [CephFS](../storage/cephfs.md), and in a cluster on `ceph` or `lvmcluster`; changing the files of CephFS snapshots',
    instead: 'Use a volume in a different pool',
    messages: ["the server's images and backups", 'changing the files of a CephFS snapshot'],
  },
  {
    area: 'Storage',
    feature: 'Live migration of a VM with a TPM on `ceph` or `lvmcluster`',
    instead: 'Move it with `--stateless`, which copies no data either',
    messages: ['live migration of a VM with a TPM in pool'],
  },
  {
    area: 'Storage',
    feature: 'Writable [NBD](../protection/nbd.md) for custom volumes in shared pools',
    instead: 'Write to a volume in a local pool, and move that',
    messages: ['writable NBD'],
  },
  {
    area: 'Server',
    feature: 'Profiling over HTTP',
    instead: 'Leave its key unset',
    files: ['server-config-update.service.ts'],
  },
];

/** Answers of 501 that stand for no missing feature. @type {readonly (Claim & { reason: string })[]} */
export const OTHER_REFUSALS = [
  { reason: 'Incus answers the same to an unknown method or transfer mode', messages: ['not implemented', 'Mode '] },
  {
    reason: 'Guards for a driver that lacks a capability. The drivers of this server have it',
    messages: ['instances of type', 'live migration of instances of type', 'network type', 'streams to pools of driver'],
    files: ['saved-state.ts'],
  },
  { reason: 'An evacuation needs the memory of an instance without `migration.stateful`', files: ['evacuation.service.ts'] },
  { reason: 'A different service handles migrations', messages: ['instance source type'] },
  { reason: 'Between the threads of the Raft log', messages: ['The member cannot be asked for'] },
];
