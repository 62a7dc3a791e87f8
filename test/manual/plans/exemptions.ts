import type { Exemption } from '../plan.js';

const PACKAGES = 'Builds or installs packages, which needs a registry or systemd. test/installed does both';
const FOREIGN_GUESTS =
  'Needs the files of a different hypervisor. test/release/guest-import.test.ts generates them, and runs such commands';

/** `tools/docs/docs.test.ts` still checks these commands against the client's commands and flags, and the scripts of `package.json`. */
export const EXEMPTIONS: readonly Exemption[] = [
  { page: 'README.md', commands: /^(npm|sudo apt-get) /, reason: 'Builds, installs or tests the repository that the test runs from' },
  ...['README.md', 'docs/tasks/app-online.md'].map((page) => ({
    page,
    commands: /acme\.agree_tos/,
    reason: 'Needs a public CA. test/release/route-certificates.test.ts runs against a local one',
  })),
  {
    page: 'docs/protection/all-servers-lost.md',
    commands: /recover all/,
    reason: 'The plan recovers a cluster. test/release/nothing-lost.test.ts runs this command',
  },
  { page: 'docs/tasks/nas-share.md', commands: /^mount /, reason: 'Needs a NAS. The plan mounts a file system without idmapped mounts' },
  { page: 'docs/start/quickstart.md', commands: /quickstart/, reason: 'Needs the quickstart, which test/system/quickstart.test.ts runs' },
  {
    page: 'docs/instances/application-containers.md',
    commands: /^incus /,
    reason: 'Needs Docker Hub. test/system/application-containers.test.ts runs such commands with a registry of its own',
  },
  ...['docs/instances/stacks.md', 'docs/instances/compose.md', 'docs/protection/stack-backups.md'].map((page) => ({
    page,
    commands: /^incus /,
    reason: 'Needs a registry. The tests of stacks in test/release run such commands',
  })),
  {
    page: 'docs/instances/own-images.md',
    commands: /^(docker|incus) /,
    reason: 'Needs Docker. test/system/stack-commands.test.ts imports such archives',
  },
  ...['docs/start/moving-from-proxmox.md', 'docs/start/moving-from-vmware.md'].map((page) => ({
    page,
    commands: /^(incus|ssh|export|mkdir|proxmox-backup-client) /,
    reason: FOREIGN_GUESTS,
  })),
  { page: 'docs/instances/import-vms.md', commands: /^incus \w+ shop/, reason: FOREIGN_GUESTS },
  {
    page: 'docs/protection/high-availability.md',
    commands: /apt-get install/,
    reason: "Needs Debian's mirror. The lab's image has BusyBox",
  },
  {
    page: 'docs/storage/cephfs.md',
    commands: /^incus /,
    reason: 'Needs CephFS in the kernel. test/storage/tour-cephfs.sh runs such commands',
  },
  {
    page: 'docs/storage/shared-lvm.md',
    commands: /^incus /,
    reason: 'Needs the device mapper. test/storage/two-hosts.sh runs such commands',
  },
  { page: 'docs/storage/ceph.md', commands: / create remote /, reason: 'Needs Ceph. test/system/ceph.test.ts runs such commands' },
  { page: 'docs/storage/buckets.md', commands: / create s3 /, reason: 'Needs Ceph. test/release/cephobject.test.ts runs such commands' },
  {
    page: 'docs/clusters/notifications.md',
    commands: /^incus notification test /,
    reason: 'Needs a mail server. test/release/notifications.test.ts has one',
  },
  { page: 'docs/internals/correctness.md', commands: /^npm /, reason: 'Starts the simulations and other tests, some for half an hour' },
  { page: 'docs/internals/operator.md', commands: /^(npm|unshare) /, reason: 'test/system/operator.test.ts runs the operator' },
  { page: 'docs/internals/testing.md', commands: /^np[mx] /, reason: 'Starts the tests, including this one' },
  { page: 'docs/internals/testing.md', commands: /make\.sh /, reason: 'Replaces fixtures in the checkout' },
  { page: 'docs/start/installing.md', commands: /^(npm|apt-get) /, reason: PACKAGES },
  {
    page: 'docs/start/upgrading.md',
    commands: /^(sudo bin\/)?incus /,
    reason: 'Needs a second version, with which test/release/cluster-upgrade.test.ts runs them',
  },
  { page: 'docs/clusters/witness.md', commands: /^apt-get /, reason: PACKAGES },
  { page: 'docs/instances/virtual-machines.md', commands: /^sudo apt-get /, reason: PACKAGES },
  {
    page: 'docs/reference/client-library.md',
    commands: /client-branch|^git push|git\+ssh/,
    reason: 'Commits to this repository and pushes it',
  },
  {
    page: 'docs/instances/cloud-init.md',
    commands: /cloud-init status/,
    reason: 'Needs a full Debian and its mirror. test/release/debian-machine.test.ts runs cloud-init',
  },
  {
    page: 'docs/networks/route-certificates.md',
    commands: /^incus /,
    reason: 'Needs a public CA. test/release/route-certificates.test.ts runs against a local one',
  },
  { page: 'docs/access/acme.md', commands: /^incus /, reason: 'Needs a public CA. test/release/acme.test.ts runs against a local one' },
  {
    page: 'docs/access/acme.md',
    commands: /^(?!incus )/,
    reason: 'Needs a download from GitHub, or Cloudflare. test/release/acme-providers.test.ts runs the hook against a mock',
  },
  {
    page: 'docs/instances/instance-settings.md',
    commands: /aws:|lxcfs|nvidia| gpu|admin doctor|instances\.tpm/,
    reason: 'Needs lists of instance types, LXCFS, an NVIDIA card or a CA. test/release/instance-settings.test.ts has stand-ins',
  },
  {
    page: 'docs/networks/other-firewalls.md',
    commands: /admin doctor/,
    reason: 'Its status depends on the host. test/release/other-firewalls.test.ts follows its advice',
  },
  { page: 'docs/clusters/etcd.md', commands: /--etcd /, reason: 'Needs etcd. test/system/cluster-etcd.test.ts runs it against one' },
  {
    page: 'docs/networks/mesh-encryption.md',
    commands: /^incus /,
    reason: 'Needs members with networks of their own. test/release/mesh-encryption.test.ts runs such commands',
  },
  { page: 'docs/access/identity.md', commands: /^fga /, reason: 'The client of OpenFGA is not packaged for Debian' },
  { page: 'docs/networks/nics.md', commands: /sriov/, reason: 'Needs a network card with SR-IOV' },
  {
    page: 'docs/networks/networks.md',
    commands: /openvswitch|ovsbr0/,
    reason: 'Needs Open vSwitch. test/release/network-extensions.test.ts runs such commands',
  },
  { page: 'docs/storage/lvm.md', commands: /^incus /, reason: 'Needs the device mapper. test/storage runs it in a VM' },
  { page: 'docs/storage/zfs.md', commands: /\btank\b/, reason: 'Needs ZFS in the kernel. test/storage runs it in a VM' },
  {
    page: 'docs/instances/virtual-machines.md',
    commands: / (pci address|gpu pci|nic nictype=physical)/,
    reason: 'Needs PCI devices and an IOMMU',
  },
  {
    page: 'docs/start/moving-from-lxd-and-incus.md',
    commands: /^lxd-to-incus .*# on (one member|every other)/,
    reason: 'Needs a cluster of LXD, which test/release/takeover-cluster.test.ts takes over',
  },
];
