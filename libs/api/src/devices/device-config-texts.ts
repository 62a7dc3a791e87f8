import type { KeyTexts } from '../values/key-text.js';

/** The description of each device option. Undefined: the option is accepted, but not implemented. */
export const DISK_TEXTS = {
  attached: ['Whether the disk is attached. A CD-ROM that the guest ejects gets `false`.', '`true`'],
  wwn: ['World Wide Name of a disk on `virtio-scsi`, such as `0x5000c500a1b2c3d4`.'],
  'boot.priority': ['Disks and NICs with higher numbers boot first.', '`1` for the root disk, else `0`'],
  'ceph.cluster_name': ['Ceph cluster of a `cephfs:` source.', '`ceph`'],
  'ceph.user_name': ['Ceph user that mounts a `cephfs:` source.', '`admin`'],
  'io.bus': [
    'How a disk is connected: `virtio-scsi`, `virtio-blk`, `nvme`, `usb` or `sata`. A shared directory: `virtiofs` or `9p`.',
    '`virtio-scsi`, `virtiofs`',
  ],
  'io.cache': [
    'How the host caches a disk: `none`, `writeback` or `unsafe`. How the guest caches a shared directory: `none`, `metadata` or `unsafe`.',
    '`none` for disks where the pool supports direct I/O',
  ],
  'io.threads': ['Dedicated I/O threads for this shared directory, or for this disk on `virtio-blk`.', '`0`'],
  'limits.max': ['The same limit for reading and writing.', 'no limit'],
  'limits.max.burst': ['The same burst rate for reading and writing. For VMs.'],
  'limits.max.burst.length': ['The same length of bursts for reading and writing.', '`1s`'],
  'limits.read.burst': ['Rate of reading during a burst, written as `limits.read`. For VMs.'],
  'limits.read.burst.length': ['How long a burst of reading may last, such as `30s`.', '`1s`'],
  'limits.write.burst': ['Rate of writing during a burst, written as `limits.write`. For VMs.'],
  'limits.write.burst.length': ['How long a burst of writing may last, such as `30s`.', '`1s`'],
  'limits.read': ['Maximum rate of reading: `10MiB`, `500iops` or both, separated by a comma.', 'no limit'],
  'limits.write': ['Maximum rate of writing: `10MiB`, `500iops` or both, separated by a comma.', 'no limit'],
  'size.state': ['Space beside the root disk for the saved state of a stateful stop.', '`500MiB`'],
  optional: ['Old name with the opposite meaning of `required`.', '`false`'],
  path: ['Mount point in the instance; `/` is the root disk.'],
  pool: ['Storage pool of the volume.'],
  propagation: ['Mount propagation: `private`, `shared`, `slave` and so on.', '`private`'],
  'raw.mount.options': ['Mount options of the file system, as for `mount -o`.'],
  readonly: ['Makes the disk read-only.', '`false`'],
  recursive: ['Also shows file systems that are mounted below the source.', '`false`'],
  required: ['The instance does not start while the source is missing.', '`true`'],
  shift: [
    'Uses an idmapped mount, so that host files have the UIDs and GIDs of the container. `auto`: only where that is possible.',
    '`false`',
  ],
  'source.backup': [
    'Whether backups include this volume or host path, and the rollbacks of a stack this host path or external volume.',
    '`true` for a volume. Backups fail until a writable host path has a value',
  ],
  'source.create': [
    'Creates a missing `source` as a directory of the host, unless the instance has run with it before. For containers.',
    '`false`',
  ],
  'source.shared': [
    'Declares that this path of the host has the same data on all cluster members, so that healing may start the instance on any.',
    '`false`',
  ],
  size: ['Size of the root disk, or of a tmpfs disk.', 'no limit; half of the memory for tmpfs'],
  'initial.*': [
    'Key for the new volume of the root disk. For a tmpfs disk, and for a missing directory in a volume: `initial.uid`, `initial.gid` and `initial.mode`.',
  ],
  dependent: ['The custom volume is snapshotted, restored, copied, moved, exported and deleted with the instance.', '`false`'],
  'initial.copy': ['Fills an empty volume with the files that the container has at `path`.', '`false`'],
  source: ['What is mounted: a path of the host; a volume of `pool`, optionally followed by a path in it; `tmpfs:` or `tmpfs-overlay:`.'],
} satisfies KeyTexts;

export const NIC_TEXTS = {
  attached: ['Whether the NIC is attached. A detached NIC keeps its addresses.', '`true`'],
  connected: ['Link state of the NIC; `false` acts like an unplugged cable.', '`true`'],
  'boot.priority': ['Disks and NICs with higher numbers boot first.', '`0`'],
  'dns.aliases': ['Further DNS names of the NIC on its mesh network, separated by commas. Several NICs can share one.'],
  gvrp: ['Registers the VLAN with the switch.', '`false`'],
  host_name: ['Host-side interface name.', 'chosen by the server'],
  hwaddr: ['MAC address.', 'chosen by the server'],
  'io.bus': ['Bus of the NIC: `virtio` or `usb`, or `e1000e` for an emulated Intel card.', '`virtio`'],
  'io.name': [
    'Puts the NIC into the PCI slot that Linux names so, such as `ens18`, `ens192` or `enp6s18`. For x86_64, from the next start.',
    'the next free port',
  ],
  'ipv4.address': [
    'Static IPv4 address that DHCP assigns; `none` blocks IPv4 if addresses are filtered. With a prefix length, it is set inside an application container.',
  ],
  'ipv4.gateway': ['IPv4 default gateway inside an application container, or `none`.', 'the one that DHCP offers'],
  'ipv4.routes': ['IPv4 subnets that the host routes to the instance.'],
  'ipv4.routes.external': ['Like `ipv4.routes`, for subnets that are announced to other networks.'],
  'ipv6.address': [
    'Static IPv6 address that DHCP assigns; `none` blocks IPv6 if addresses are filtered. With a prefix length, it is set inside an application container.',
  ],
  'ipv6.gateway': ['IPv6 default gateway inside an application container, or `none`.', 'the router that advertises itself'],
  'ipv6.routes': ['IPv6 subnets that the host routes to the instance.'],
  'ipv6.routes.external': ['Like `ipv6.routes`, for subnets that are announced to other networks.'],
  'limits.egress': ['Maximum rate that the instance sends, such as `100Mbit`.', 'no limit'],
  'limits.ingress': ['Maximum rate that the instance receives, such as `100Mbit`.', 'no limit'],
  'limits.max': ['The same limit for both directions.', 'no limit'],
  'limits.egress.bucket': ['Data that the instance may send beyond `limits.egress` in one burst, such as `80Mbit`.'],
  'limits.egress.burst': ['Rate at which the instance sends during a burst. Needs `limits.egress.bucket`.'],
  'limits.ingress.bucket': ['Data that the instance may receive beyond `limits.ingress` in one burst, such as `80Mbit`.'],
  'limits.ingress.burst': ['Rate at which the instance receives during a burst. Needs `limits.ingress.bucket`.'],
  'limits.max.bucket': ['The same bucket for both directions.'],
  'limits.max.burst': ['The same burst rate for both directions.'],
  'limits.priority': ['Priority of packets of the instance in queues of the host.'],
  mode: ['How instances on the same parent see each other: `bridge`, `vepa`, `passthru` or `private`.', '`bridge`'],
  mtu: ['MTU, in bytes.', 'that of the parent'],
  name: ['Interface name in the instance.', 'eth0, eth1 and so on'],
  network: ['Managed network that the instance is connected to.'],
  parent: ['Interface or bridge of the host that the instance is connected to; instead of `network`.'],
  'queue.discipline': ['Queueing discipline (qdisc) for packets to the instance, such as `fq_codel` or `cake`.', 'that of the kernel'],
  'queue.discipline.attach': ['For VMs: one discipline for each transmit `queue`, or one at the `root`.', '`queue`'],
  'queue.tx.length': ['Length of the transmit queue, in packets.', '`1000`'],
  acceleration: undefined,
  nested: ['NIC of the instance that carries this NIC in a VLAN (`vlan`), which the guest sets up. For OVN.'],
  'security.promiscuous': ['Also sends the NIC the packets for unknown MAC addresses of its OVN network.', '`false`'],
  'security.acls': ['ACLs that apply to the NIC, separated by commas.'],
  'security.acls.default.egress.action': ['Action for outgoing traffic that matches no rule.', 'that of the network'],
  'security.acls.default.egress.logged': ['Logs outgoing traffic that matches no rule.', 'that of the network'],
  'security.acls.default.ingress.action': ['Action for incoming traffic that matches no rule.', 'that of the network'],
  'security.acls.default.ingress.logged': ['Logs incoming traffic that matches no rule.', 'that of the network'],
  'security.ipv4_filtering': ['Drops packets that the instance sends from a spoofed IPv4 address.', '`false`'],
  'security.ipv6_filtering': ['Drops packets that the instance sends from a spoofed IPv6 address.', '`false`'],
  'security.mac_filtering': ['Drops packets that the instance sends from a spoofed MAC address.', '`false`'],
  'security.port_isolation': ['Blocks traffic between instances that have this option.', '`false`'],
  'security.trusted': ['Lets the instance change the MAC address of its virtual function, and receive all packets.', 'as the card has it'],
  vlan: ['Untagged VLAN of the NIC.'],
  'vlan.tagged': ['Tagged VLANs that the instance may use, separated by commas.'],
} satisfies KeyTexts;

/** Options of routed NICs. */
const routed = (version: 4 | 6, host: string): KeyTexts => ({
  [`ipv${version}.address`]: [`IPv${version} addresses of the instance, separated by commas.`],
  [`ipv${version}.gateway`]: ['Whether the instance gets a default route: `auto` or `none`.', '`auto`'],
  [`ipv${version}.host_address`]: ['Address of the host-side interface.', `\`${host}\``],
  [`ipv${version}.host_table`]: ['Additional routing table of the host that gets the routes.'],
  [`ipv${version}.host_tables`]: ['All routing tables of the host that get the routes, separated by commas.', '`254`, the main one'],
  [`ipv${version}.neighbor_probe`]: ['Checks before a start that the address is not in use on the parent network.', '`true`'],
});

export const ROUTED_TEXTS = {
  ...NIC_TEXTS,
  ...routed(4, '169.254.0.1'),
  ...routed(6, 'fe80::1'),
  parent: ['Interface of the host whose neighbours reach the instance.'],
  vrf: ['VRF of the host that the interface belongs to.'],
} satisfies KeyTexts;

export const IPVLAN_TEXTS = {
  ...ROUTED_TEXTS,
  'ipv4.gateway': ['Address of the gateway in mode `l2`.'],
  'ipv6.gateway': ['Address of the gateway in mode `l2`.'],
  mode: ['`l3s`: the host routes; `l2`: the instance is in the network of the parent.', '`l3s`'],
  parent: ['Interface of the host that the instance shares.'],
} satisfies KeyTexts;

const OWNER = {
  gid: ['Group that owns the device in the container.', '`0`'],
  mode: ['Permissions of the device in the container.', '`0660`'],
  uid: ['User who owns the device in the container.', '`0`'],
} satisfies KeyTexts;

export const UNIX_TEXTS = {
  ...OWNER,
  major: ['Major number of the device.', 'that of the device on the host'],
  minor: ['Minor number of the device.', 'that of the device on the host'],
  path: ['Path of the device in the container.', 'as `source`'],
  required: ['The container does not start while the device is missing.', '`true`'],
  source: ['Device node on the host.', 'as `path`'],
} satisfies KeyTexts;

export const UNIX_BLOCK_TEXTS = {
  ...UNIX_TEXTS,
  'limits.read': DISK_TEXTS['limits.read'],
  'limits.write': DISK_TEXTS['limits.write'],
} satisfies KeyTexts;

const MATCH = {
  productid: ['Product ID of the device, four hex digits.'],
  vendorid: ['Vendor ID of the device, four hex digits.'],
} satisfies KeyTexts;

export const USB_TEXTS = {
  ...OWNER,
  ...MATCH,
  attached: ['Whether the device is plugged in to the instance.', '`true`'],
  busnum: ['Bus that the device is on.'],
  devnum: ['Number of the device on its bus. It changes when the device is plugged in again.'],
  required: ['The instance does not start without such a device.', '`false`'],
  serial: ['Serial number of the device.'],
} satisfies KeyTexts;

export const UNIX_HOTPLUG_TEXTS = {
  ...USB_TEXTS,
  pci: ['PCI address of the USB controller that the device is plugged in to.'],
} satisfies KeyTexts;

export const GPU_TEXTS = {
  ...OWNER,
  ...MATCH,
  id: ['Number of the card, as in `/dev/dri/card0`.'],
  mdev: ['Profile of the mediated device (vGPU) that the VM gets.'],
  pci: ['PCI address of the card.'],
} satisfies KeyTexts;

export const INFINIBAND_TEXTS = {
  hwaddr: ['New address of the interface: all 20 bytes, or the last 8.', 'as it is'],
  mtu: ['MTU of the interface.', 'as it is'],
  name: ['Name of the interface in the instance.', 'the next free one, such as `ib0`'],
  node_guid: ['Node GUID of the virtual function: 8 bytes, separated by colons.', 'as it is'],
  port_guid: ['Port GUID of the virtual function: 8 bytes, separated by colons.', 'as it is'],
  parent: ['InfiniBand interface of the host. With `nictype=sriov`, the instance gets a free virtual function.'],
} satisfies KeyTexts;

export const PROXY_TEXTS = {
  bind: ['Where connections are accepted: on the `host` or in the `instance`.', '`host`'],
  connect: ['Where connections are forwarded to: `tcp:127.0.0.1:80`, `udp:...` or `unix:/path`.'],
  gid: ['Group that owns the Unix socket of `listen`.', '`0`'],
  listen: ['Where connections are accepted: `tcp:0.0.0.0:80`, `udp:...` or `unix:/path`. Several ports are `80,90-99`.'],
  mode: ['Permissions of the Unix socket of `listen`.', '`0644`'],
  nat: [
    "Forwards with NAT in the kernel. This is faster and preserves the client's address, but needs a static address for the instance.",
    '`false`',
  ],
  'connect.nic': [
    "Connects to the container's first NIC instead of the address in `connect`, so that the service does not take clients for local ones.",
    '`false`',
  ],
  'connect.source': [
    'With `client`, the service sees the addresses of clients outside the host. Needs `connect.nic`, and a mesh network or a static address.',
    "the container's own address",
  ],
  proxy_protocol: ["Sends the client's address to the service in the PROXY protocol.", '`false`'],
  'security.gid': ['Group that the proxy runs as.', '`0`'],
  'security.uid': ['User that the proxy runs as.', '`0`'],
  uid: ['User who owns the Unix socket of `listen`.', '`0`'],
} satisfies KeyTexts;

export const OVN_TEXTS = {
  ...NIC_TEXTS,
  'ipv4.address.external': ['Address of a network forward that outbound traffic uses as its source (SNAT).', 'that of the network'],
  'ipv6.address.external': ['Address of a network forward that outbound traffic uses as its source (SNAT).', 'that of the network'],
  'limits.priority': ['Priority of the limits among the QoS rules of OVN, up to 32767.', '`100`'],
} satisfies KeyTexts;

export const PHYSICAL_TEXTS = {
  ...NIC_TEXTS,
  parent: ['Host interface to pass through. It returns to the host when the instance stops.'],
} satisfies KeyTexts;

export const SRIOV_TEXTS = {
  ...NIC_TEXTS,
  parent: ['Interface of a card with SR-IOV. The instance gets a free virtual function.'],
  pci: ['PCI address of the card; instead of `parent`.'],
  productid: ['Product ID of the card, four hex digits; instead of `parent`.'],
  vendorid: ['Vendor ID of the card, four hex digits; instead of `parent`.'],
} satisfies KeyTexts;

export const PCI_TEXTS = {
  address: ['PCI address of the device, such as `0000:03:00.0`.'],
  firmware: ['Whether the guest sees the option ROM of the device.', '`true`'],
} satisfies KeyTexts;

export const TPM_TEXTS = { path: ['Has no effect on VMs.'], pathrm: ['Has no effect on VMs.'] } satisfies KeyTexts;
